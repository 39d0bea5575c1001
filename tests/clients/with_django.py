"""Django, over psycopg: the migrations of its own applications, and those of `django_library`."""

import io
import os
import sys
import tempfile
from decimal import Decimal
from pathlib import Path

import django
from django.apps import apps
from django.conf import settings
from django.contrib.postgres.aggregates import ArrayAgg
from django.core.management import call_command
from django.db import IntegrityError, connection, transaction
from django.db.models import Count, F, Sum
from expect import equal, raises


def set_up(directory):
    """`makemigrations` writes into `directory`."""
    package = Path(directory, "library_migrations")
    package.mkdir()
    (package / "__init__.py").touch()
    sys.path.append(directory)
    contrib = [f"django.contrib.{name}" for name in ["auth", "contenttypes", "postgres", "sessions"]]
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}},
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        INSTALLED_APPS=[*contrib, "django_library"],
        MIGRATION_MODULES={"django_library": package.name},
        TIME_ZONE="UTC",
    )
    django.setup()


def manage(*arguments):
    output = io.StringIO()
    call_command(*arguments, stdout=output)
    return output.getvalue()


def migrate():
    with connection.cursor() as cursor:
        cursor.execute("CREATE TYPE book_status AS ENUM ('draft', 'published', 'archived')")
    manage("makemigrations", "django_library")
    assert "Applying django_library.0001_initial... OK" in manage("migrate")
    equal(manage("makemigrations", "--check"), "No changes detected\n")
    assert "No migrations to apply." in manage("migrate")


def reflect():
    models = manage("inspectdb")
    assert "class DjangoLibraryBook(models.Model):" in models, models
    print(models)
    with connection.cursor() as cursor:
        for table in connection.introspection.table_names(cursor):
            print(*sorted(connection.introspection.get_constraints(cursor, table).items()), sep="\n")
            print(connection.introspection.get_sequences(cursor, table))
            print([(c.name, c.default) for c in connection.introspection.get_table_description(cursor, table)])


def query():
    authors, books = (apps.get_model("django_library", name).objects for name in ["Author", "Book"])
    austen = authors.create(name="Austen")
    emma = austen.books.create(title="Emma", status="published", details={"pages": 474}, tags=["novel", "comedy"])
    austen.books.create(title="Lady Susan", status="archived", details={"form": {"letters": 41}})
    draft = austen.books.create(title="Sanditon")
    equal((draft.status, draft.price), ("draft", Decimal("9.99")))
    emma.readers.add(apps.get_model("auth", "User").objects.create(username="ann"))

    def titles(**conditions):
        return [book.title for book in books.filter(**conditions).order_by("status").iterator()]

    equal(titles(), ["Sanditon", "Emma", "Lady Susan"])
    equal(titles(status__gt="draft", title__icontains="SUSAN"), ["Lady Susan"])
    equal(titles(details__pages__gt=100), ["Emma"])
    equal(titles(details__form__letters=41, details__has_key="form"), ["Lady Susan"])
    equal(titles(tags__contains=["comedy"], tags__len=2, tags__0="novel"), ["Emma"])
    equal(titles(readers__username="ann", added__year__gte=2020), ["Emma"])
    totals = authors.annotate(
        count=Count("books"), total=Sum("books__price"), titles=ArrayAgg("books__title", order_by="-books__title")
    ).get()
    equal((totals.count, totals.total, totals.titles), (3, Decimal("29.97"), ["Sanditon", "Lady Susan", "Emma"]))

    with transaction.atomic():
        books.update_or_create(title="Emma", defaults={"stock": F("stock") + 5})
        with raises(IntegrityError, "one_title_per_author"), transaction.atomic():
            austen.books.create(title="Emma")
    with raises(IntegrityError, "name_in_any_case"):
        authors.create(name="AUSTEN")
    draft.status, draft.tags = "published", ["unfinished"]
    books.bulk_update([draft], ["status", "tags"])
    equal(titles(status="published", tags__overlap=["unfinished"]), ["Sanditon"])
    equal(books.get(stock=5), emma)
    equal(austen.delete()[0], 5)


def main():
    with tempfile.TemporaryDirectory() as directory:
        set_up(directory)
        migrate()
        reflect()
        query()
        manage("flush", "--no-input")
        manage("migrate", "django_library", "zero")
        assert "django_library_book" not in connection.introspection.table_names()


main()
