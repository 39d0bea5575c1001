-- A small shop. No table is larger than ANALYZE's sample, so the statistics are the same in every run.
create table countries (code text primary key, name text not null);
create table users (
    id int primary key,
    email text not null unique,
    name text not null,
    country text not null,
    referrer int
);
create table products (id int primary key, category int not null, price numeric(8, 2) not null, title text);
create table orders (
    id int primary key,
    user_id int not null,
    status text not null,
    total numeric(10, 2) not null,
    created timestamptz not null,
    coupon text
);
create table items (
    order_id int,
    line int,
    product_id int not null,
    quantity int not null,
    primary key (order_id, line)
);

insert into countries select 'c' || g, 'Country ' || g from generate_series(0, 9) g;
insert into users
select g, 'user' || g || '@example.com', 'User ' || g, 'c' || g % 10, case when g % 100 <> 0 then g / 2 end
from generate_series(1, 1000) g;
insert into products select g, g % 20, g % 97 + 0.99, 'Product ' || g from generate_series(1, 400) g;
insert into orders
select g, g * 7 % 1000 + 1, case when g % 200 = 0 then 'open' else 'shipped' end, g * 13 % 500,
    timestamptz '2024-01-01 00:00+00' + g * interval '3 hours', case when g % 3 = 0 then 'code' || g end
from generate_series(1, 3000) g;
insert into items select g / 2 + 1, g % 2, g * 11 % 400 + 1, g % 5 + 1 from generate_series(0, 5999) g;

create index users_referrer on users (referrer);
create index products_category_price on products (category, price);
create index orders_user_created on orders (user_id, created);
create index orders_created on orders (created);
create index orders_open on orders (total) where status = 'open';
create index items_product on items (product_id);

create view shipped_orders as select id, user_id, total from orders where status = 'shipped';
prepare orders_between(int8, int8) as select * from orders where id between $1 and $2;
