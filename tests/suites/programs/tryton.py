"""Tryton, an ERP: activates modules, and keeps parties and products through its client library."""

from decimal import Decimal
from pathlib import Path

from program import DATABASE, expect, run, sql, url
from proteus import Model, Wizard, config

PIP = [
    "trytond==8.2.1",
    "trytond-party==8.2.0",
    "trytond-company==8.2.0",
    "trytond-product==8.2.0",
    "proteus==8.2.0",
    "psycopg[binary,pool]==3.3.11",
]
ENVIRONMENT = {"TRYTOND_CONFIG": "/tmp/work/trytond.conf", "TRYTONPASSFILE": "/tmp/work/password"}


def test_initialize() -> None:
    Path("trytond.conf").write_text(f"[database]\nuri = {url(database='')}\npath = /tmp/work\n")
    Path("password").write_text("a long test password")
    # Tryton searches by similarity where it finds this.
    sql("CREATE EXTENSION pg_trgm")
    run(f"trytond-admin --database {DATABASE} --all --email admin@example.com")


def test_activate_modules() -> None:
    run(f"trytond-admin --database {DATABASE} --update product --activate-dependencies")
    config.set_trytond(DATABASE)
    active = {module.name for module in Model.get("ir.module").find([("state", "=", "activated")])}
    expect(active, {"ir", "res", "country", "currency", "party", "company", "product"})


def test_parties() -> None:
    party, category = Model.get("party.party"), Model.get("party.category")(name="Customers")
    category.save()
    for name in ("Miller", "Baker", "Smith"):
        record = party(name=name)
        record.addresses[0].city = f"{name}town"
        record.contact_mechanisms.new(type="email", value=f"{name}@example.com")
        record.categories.append(type(category)(category.id))
        record.save()
    expect([(each.name, each.code) for each in party.find([])], [("Baker", "2"), ("Miller", "1"), ("Smith", "3")])
    expect([each.name for each in party.find([("addresses.city", "ilike", "smith%")])], ["Smith"])
    expect([each.name for each in party.find([("rec_name", "ilike", "%baker%")])], ["Baker"])
    expect(len(party.find([("categories", "child_of", [category.id], "parent")])), 3)
    party.find([("name", "=", "Smith")])[0].delete()
    expect(len(Model.get("party.address").find([])), 2)


def test_company_and_products() -> None:
    currency = Model.get("currency.currency")(name="Euro", code="EUR", symbol="E")
    currency.save()
    wizard = Wizard("company.company.config")
    wizard.execute("company")
    wizard.form.party, wizard.form.currency = Model.get("party.party").find([])[0], currency
    wizard.execute("add")
    config.get_config()._context = Model.get("res.user").get_preferences(True, {})
    template, (unit,) = Model.get("product.template"), Model.get("product.uom").find([("name", "=", "Unit")])
    for name, price in (("Bread", "2.50"), ("Cake", "12.00")):
        template(name=name, default_uom=unit, list_price=Decimal(price)).save()
    prices = [(each.name, each.list_price) for each in template.find([], order=[("name", "DESC")])]
    expect(prices, [("Cake", Decimal(12)), ("Bread", Decimal("2.5"))])


def test_update_keeps_the_records() -> None:
    run(f"trytond-admin --database {DATABASE} --all")
    expect(len(Model.get("product.product").find([])), 2)
