-- A chain of shops. Each shop's node is started with --edge --locality kind=shop,shop=NAME.
-- nonvoter_localities says which shops copy a table, and conflict_resolution lets them write it while they are cut off.

-- The centre sets the prices, and every shop reads them.
CREATE TABLE products (
    name  text PRIMARY KEY,
    cents int NOT NULL CHECK (cents > 0)
) WITH (nonvoter_localities = 'kind=shop');

-- The centre adds deliveries while a shop subtracts sales. With 'sum', both count.
CREATE TABLE stock (
    shop    text,
    product text REFERENCES products,
    on_hand int NOT NULL,
    PRIMARY KEY (shop, product)
) WITH (nonvoter_localities = 'kind=shop', conflict_resolution = 'merge_columns', merge.on_hand = 'sum');

-- A shop copies only its own sales. It takes their ids from a reserve on its disk while it is cut off.
CREATE TABLE sales (
    shop     text,
    id       bigserial,
    product  text NOT NULL REFERENCES products,
    quantity int NOT NULL CHECK (quantity > 0),
    cents    int NOT NULL,
    PRIMARY KEY (shop, id)
) PARTITION BY LIST (shop) WITH (conflict_resolution = 'manual');

CREATE TABLE sales_harbour PARTITION OF sales FOR VALUES IN ('harbour') WITH (nonvoter_localities = 'shop=harbour');
CREATE TABLE sales_market PARTITION OF sales FOR VALUES IN ('market') WITH (nonvoter_localities = 'shop=market');

-- The trigger runs once, in the shop and in the sale's transaction.
CREATE FUNCTION take_from_stock() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE stock SET on_hand = on_hand - new.quantity WHERE shop = new.shop AND product = new.product;
    RETURN NULL;
END $$;

CREATE TRIGGER take_from_stock AFTER INSERT ON sales FOR EACH ROW EXECUTE FUNCTION take_from_stock();

-- The tills' sessions use their shop's copy, so the application needs no code for a broken link.
CREATE ROLE till LOGIN;
ALTER ROLE till SET consistency = 'eventual';
GRANT SELECT ON products TO till;
GRANT SELECT, UPDATE ON stock TO till;
GRANT SELECT, INSERT ON sales TO till;
GRANT USAGE ON SEQUENCE sales_id_seq TO till;

INSERT INTO products VALUES ('carp', 500), ('pike', 900);
INSERT INTO stock VALUES ('harbour', 'carp', 100), ('harbour', 'pike', 100), ('market', 'carp', 100), ('market', 'pike', 100);
