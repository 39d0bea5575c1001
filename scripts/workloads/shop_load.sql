-- The web shop, from the files of shop_data.py.
CREATE TABLE categories (id int PRIMARY KEY, parent_id int, name text NOT NULL);
CREATE TABLE users (
    id int PRIMARY KEY, email varchar(254) NOT NULL, name text NOT NULL, country text NOT NULL, referrer_id int,
    created_at timestamptz NOT NULL
);
CREATE TABLE products (
    id int PRIMARY KEY, category_id int NOT NULL, name text NOT NULL, description text NOT NULL,
    price numeric(10, 2) NOT NULL, active boolean NOT NULL
);
CREATE TABLE orders (
    id bigint PRIMARY KEY, user_id int NOT NULL, status text NOT NULL, total numeric(12, 2) NOT NULL,
    reference text NOT NULL, created_at timestamptz NOT NULL
);
CREATE TABLE order_items (
    id bigint PRIMARY KEY, order_id bigint NOT NULL, product_id int NOT NULL, quantity int NOT NULL,
    price numeric(10, 2) NOT NULL
);
CREATE TABLE reviews (
    id bigint PRIMARY KEY, product_id int NOT NULL, user_id int NOT NULL, rating smallint NOT NULL, body text,
    created_at timestamptz NOT NULL
);

\copy categories FROM 'categories.csv' (FORMAT csv)
\copy users FROM 'users.csv' (FORMAT csv)
\copy products FROM 'products.csv' (FORMAT csv)
\copy orders FROM 'orders.csv' (FORMAT csv)
\copy order_items FROM 'order_items.csv' (FORMAT csv)
\copy reviews FROM 'reviews.csv' (FORMAT csv)

CREATE INDEX ON categories (parent_id);
CREATE UNIQUE INDEX ON users (email);
CREATE INDEX ON users (referrer_id);
CREATE INDEX ON products (category_id, price, id);
CREATE INDEX ON orders (user_id, created_at);
CREATE INDEX ON orders (created_at, id);
CREATE INDEX orders_pending ON orders (created_at) WHERE status = 'pending';
CREATE INDEX ON order_items (order_id);
CREATE INDEX ON order_items (product_id);
CREATE INDEX ON reviews (product_id, created_at);
CREATE INDEX ON reviews (user_id);
