create table orders (id uuid primary key default gen_random_uuid());
create table outbox (id serial primary key, order_id uuid not null references orders);
