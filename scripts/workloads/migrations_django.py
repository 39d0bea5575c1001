"""Applies one migration to the tables of `migrations` with Django's own executor. Its arguments are a port and a database."""

import sys

import django  # type: ignore[import-not-found]
from django.conf import settings  # type: ignore[import-not-found]
from django.db import connection, migrations, models  # type: ignore[import-not-found]
from django.db.migrations.executor import (  # type: ignore[import-not-found]
    MigrationExecutor,
)
from django.db.migrations.state import ProjectState  # type: ignore[import-not-found]

ADDRESS = {"HOST": "127.0.0.1", "PORT": sys.argv[1], "NAME": sys.argv[2], "USER": "shanghai"}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **ADDRESS}})
django.setup()

KEY = ("id", models.IntegerField(primary_key=True))
EXISTING = [
    migrations.CreateModel("Owner", [KEY], {"db_table": "owners"}),
    migrations.CreateModel("Item", [KEY, *((name, models.IntegerField(null=True)) for name in ("code", "n"))], {"db_table": "t"}),
    migrations.CreateModel("Entry", [KEY, ("t", models.ForeignKey("shop.Item", models.CASCADE, null=True))], {"db_table": "entries"}),
]


class Migration(migrations.Migration):  # type: ignore[misc]
    operations = (
        migrations.AlterField("item", "id", models.BigIntegerField(primary_key=True)),
        migrations.AddField("item", "seller", models.ForeignKey("shop.Owner", models.SET_NULL, null=True)),
        migrations.AddConstraint("item", models.CheckConstraint(condition=models.Q(n__gte=0), name="c")),
    )


state = ProjectState()
for operation in EXISTING:
    operation.state_forwards("shop", state)
MigrationExecutor(connection).apply_migration(state, Migration("0002_sellers", "shop"))
