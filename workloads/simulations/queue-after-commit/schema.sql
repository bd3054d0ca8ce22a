create table users (name text primary key);
