-- The web shop's queries. queries.py describes the format, and shop_data.py draws the parameters.
-- No two orders or reviews have the same created_at, so it is a total order.

-- name: user_by_id, few rows
SELECT * FROM users WHERE id = :user;

-- name: user_by_email, few rows
SELECT id, name, country FROM users WHERE email = :email LIMIT 1;

-- name: max_id, few rows
SELECT max(id) FROM orders;

-- name: first_and_last, few rows
SELECT min(created_at), max(created_at) FROM orders WHERE user_id = :user;

-- name: latest_orders, few rows
SELECT id, status, total, created_at FROM orders WHERE user_id = :user ORDER BY created_at DESC LIMIT 10;

-- name: keyset_by_id, few rows
SELECT id, user_id, total FROM orders WHERE id < :order ORDER BY id DESC LIMIT 20;

-- name: keyset_row, few rows
SELECT id, user_id, total, created_at FROM orders
WHERE (created_at, id) < (:time, :order)
ORDER BY created_at DESC, id DESC LIMIT 20;

-- PostgreSQL reads this form from the start of the index, but the answer needs only 20 rows.
-- name: keyset_or, few rows
SELECT id, user_id, total, created_at FROM orders
WHERE created_at > :time OR (created_at = :time AND id > :order)
ORDER BY created_at, id LIMIT 20;

-- name: offset_page, few rows
SELECT id, user_id, status, total FROM orders ORDER BY created_at DESC, id DESC LIMIT 20 OFFSET :offset;

-- name: category_page, few rows
SELECT id, name, price FROM products
WHERE category_id = :category AND active AND price >= :amount
ORDER BY price, id LIMIT 10;

-- name: order_detail, few rows
SELECT o.id, u.email, p.name, c.name, i.quantity, i.price
FROM orders o
JOIN users u ON u.id = o.user_id
JOIN order_items i ON i.order_id = o.id
JOIN products p ON p.id = i.product_id
JOIN categories c ON c.id = p.category_id
WHERE o.id = :order
ORDER BY i.id;

-- name: user_purchases, few rows
SELECT o.id, o.created_at, p.name, i.quantity
FROM products p
JOIN order_items i ON i.product_id = p.id
JOIN orders o ON o.id = i.order_id
WHERE o.user_id = :user
ORDER BY o.created_at DESC, i.id LIMIT 50;

-- name: spend_by_category, few rows
SELECT c.name, sum(i.quantity * i.price) AS spent
FROM categories c, products p, order_items i, orders o, users u
WHERE c.id = p.category_id AND p.id = i.product_id AND i.order_id = o.id AND o.user_id = u.id AND u.email = :email
GROUP BY c.id, c.name
ORDER BY spent DESC, c.id LIMIT 5;

-- name: product_reviews, few rows
SELECT r.rating, r.body, r.created_at, u.name
FROM reviews r JOIN users u ON u.id = r.user_id
WHERE r.product_id = :product
ORDER BY r.created_at DESC LIMIT 10;

-- name: newest_in_country, few rows
SELECT o.id, o.total, u.name
FROM users u JOIN orders o ON o.user_id = u.id
WHERE u.country = :country
ORDER BY o.id DESC LIMIT 10;

-- name: lateral_top_three, few rows
SELECT c.name, p.id, p.price
FROM categories c
CROSS JOIN LATERAL (
    SELECT id, price FROM products WHERE category_id = c.id ORDER BY price DESC, id DESC LIMIT 3) p
WHERE c.parent_id = :parent_category
ORDER BY c.id, p.price DESC, p.id;

-- name: has_bought, few rows
SELECT EXISTS (
    SELECT 1 FROM orders o JOIN order_items i ON i.order_id = o.id WHERE o.user_id = :user AND i.product_id = :product);

-- name: exists_page, few rows
SELECT u.id, u.name FROM users u
WHERE u.id >= :first_user AND EXISTS (SELECT 1 FROM orders o WHERE o.user_id = u.id AND o.total > :amount)
ORDER BY u.id LIMIT 20;

-- name: not_yet_reviewed, few rows
SELECT DISTINCT i.product_id
FROM orders o JOIN order_items i ON i.order_id = o.id
WHERE o.user_id = :user
    AND NOT EXISTS (SELECT 1 FROM reviews r WHERE r.user_id = o.user_id AND r.product_id = i.product_id)
ORDER BY i.product_id LIMIT 20;

-- name: in_list, few rows
SELECT id, name, price FROM products WHERE id IN (:products) ORDER BY id;

-- name: in_subquery, few rows
SELECT id, name FROM products WHERE id IN (SELECT product_id FROM reviews WHERE user_id = :user) ORDER BY id;

-- name: any_array, few rows
SELECT * FROM order_items WHERE order_id = ANY (:order_array) ORDER BY order_id, id;

-- name: or_two_indexes, few rows
SELECT id, email FROM users WHERE email = :email OR referrer_id = :user ORDER BY id;

-- name: like_prefix, few rows
SELECT id, email FROM users WHERE email LIKE :email_prefix ORDER BY email LIMIT 10;

-- name: partial_index, few rows
SELECT id, user_id, total FROM orders WHERE status = 'pending' AND total > :amount ORDER BY created_at LIMIT 20;

-- name: user_counts, few rows
SELECT user_id, count(*), sum(total) FROM orders WHERE user_id IN (:users) GROUP BY user_id ORDER BY user_id;

-- name: one_day, few rows
SELECT status, count(*), sum(total), round(avg(total), 2) FROM orders
WHERE created_at >= :day::date AND created_at < :day::date + 1
GROUP BY status ORDER BY status;

-- name: select_subqueries, few rows
SELECT u.id, u.name,
    (SELECT count(*) FROM orders o WHERE o.user_id = u.id) AS orders,
    (SELECT o.total FROM orders o WHERE o.user_id = u.id ORDER BY o.created_at DESC LIMIT 1) AS last_total
FROM users u
WHERE u.id >= :first_user
ORDER BY u.id LIMIT 20;

-- name: orm_eager_load, few rows
SELECT page.id, page.status, page.total, items_1.id, items_1.quantity, products_1.id, products_1.name
FROM (
    SELECT orders.id, orders.status, orders.total, orders.created_at FROM orders
    WHERE orders.user_id = :user ORDER BY orders.created_at DESC LIMIT 10) AS page
LEFT OUTER JOIN order_items AS items_1 ON page.id = items_1.order_id
LEFT OUTER JOIN products AS products_1 ON products_1.id = items_1.product_id
ORDER BY page.created_at DESC, items_1.id;

-- name: orm_nested_json, few rows
SELECT o.id, o.total, items.list
FROM orders o
LEFT JOIN LATERAL (
    SELECT json_agg(json_build_object('product', i.product_id, 'quantity', i.quantity) ORDER BY i.id) AS list
    FROM order_items i WHERE i.order_id = o.id) items ON true
WHERE o.user_id = :user
ORDER BY o.created_at DESC LIMIT 10;

-- name: orm_wrapped_count, few rows
SELECT count(*) FROM (
    SELECT orders.id, orders.status, orders.total, orders.reference, users.email
    FROM orders LEFT OUTER JOIN users ON users.id = orders.user_id
    WHERE orders.user_id = :user AND orders.status <> 'cancelled') AS anon_1;

-- name: running_total, few rows
SELECT id, total, sum(total) OVER (ORDER BY created_at), rank() OVER (ORDER BY total DESC)
FROM orders WHERE user_id = :user ORDER BY created_at;

-- name: category_tree, few rows
WITH RECURSIVE tree AS (
    SELECT id, name AS path, 0 AS depth FROM categories WHERE id = :root_category
    UNION ALL
    SELECT c.id, tree.path || '/' || c.name, tree.depth + 1 FROM categories c JOIN tree ON c.parent_id = tree.id)
SELECT id, path, depth FROM tree ORDER BY path, id;

-- name: rating_histogram
SELECT rating, count(*) FROM reviews WHERE product_id = :product GROUP BY rating ORDER BY rating;

-- name: count_filtered
SELECT count(*) FROM orders WHERE status = 'delivered' AND total > :amount;

-- name: never_ordered
SELECT count(*) FROM users u LEFT JOIN orders o ON o.user_id = u.id WHERE o.id IS NULL AND u.country = :country;

-- name: monthly_revenue
SELECT date_trunc('month', created_at) AS month, count(*), sum(total) FROM orders
WHERE status <> 'cancelled' AND total > :amount
GROUP BY 1 ORDER BY 1;

-- name: top_customers
SELECT u.id, u.name, sum(o.total) AS spent
FROM users u JOIN orders o ON o.user_id = u.id
WHERE u.country = :country
GROUP BY u.id ORDER BY spent DESC, u.id LIMIT 10;

-- name: best_categories
SELECT c.name, count(*), sum(i.quantity * i.price) AS revenue
FROM order_items i JOIN products p ON p.id = i.product_id JOIN categories c ON c.id = p.category_id
WHERE p.price < 100 + :amount
GROUP BY c.id, c.name ORDER BY revenue DESC, c.id LIMIT 10;
