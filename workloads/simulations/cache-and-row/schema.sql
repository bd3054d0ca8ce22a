create table products (id int primary key, price int not null);
insert into products values (1, 1);
