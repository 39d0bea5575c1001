"""Wagtail, a CMS: a new project, whose editor publishes, moves, searches and deletes pages."""

import os
import sys
from pathlib import Path
from typing import Any

import django
from django.apps import apps
from django.test import Client
from program import DATABASE, USER, expect, run

PIP = ["wagtail==8.0.1", "psycopg[binary]==3.3.11"]

SETTINGS = f"""
DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "NAME": "{DATABASE}", "USER": "{USER}"}}}}
INSTALLED_APPS = [*dict.fromkeys([*INSTALLED_APPS, "django.contrib.postgres"])]
WAGTAIL_ENABLE_UPDATE_CHECK = False
"""


def pages() -> Any:
    return apps.get_model("wagtailcore.Page").objects


def edit(path: str, form: dict[str, str] | None = None) -> str:
    """Posts the form to the admin site, or gets the page."""
    client = Client()
    client.force_login(apps.get_model("auth.User").objects.get())
    answer = client.get(f"/admin/{path}") if form is None else client.post(f"/admin/{path}", form)
    expect((path, answer.status_code), (path, 200 if form is None else 302))
    return answer.content.decode()


def test_migrate() -> None:
    run("wagtail start shop .")
    with Path("shop/settings/base.py").open("a") as settings:
        settings.write(SETTINGS)
    run("python manage.py migrate")
    sys.path.insert(0, os.getcwd())
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings.dev"
    django.setup()
    apps.get_model("auth.User").objects.create_superuser("editor")


def test_publish() -> None:
    home = pages().get(slug="home")
    for title in ("Green teas", "Black teas", "Baking cakes"):
        form = {"title": title, "slug": title.split()[0].lower(), "action-publish": "1"}
        edit(f"pages/add/home/homepage/{home.id}/", form)
    expect([page.slug for page in pages().get(slug="home").get_children().live()], ["green", "black", "baking"])
    assert "Black teas" in Client().get("/black/").content.decode()


def test_draft_and_move() -> None:
    green, black = pages().get(slug="green"), pages().get(slug="black")
    edit(f"pages/{green.id}/edit/", {"title": "Unpublished", "slug": "green"})
    edit(f"pages/{black.id}/move/{green.id}/confirm/", {})
    expect([Client().get(path).status_code for path in ("/green/black/", "/black/")], [200, 301])
    expect((pages().get(slug="green").title, green.revisions.count()), ("Green teas", 2))


def test_search() -> None:
    run("python manage.py update_index")
    expect(sorted(page.slug for page in pages().live().search("teas")), ["black", "green"])
    expect([page.slug for page in pages().live().autocomplete("bak")], ["baking"])
    assert "Baking cakes" in Client().get("/search/?query=cakes").content.decode()


def test_admin_listings() -> None:
    home = pages().get(slug="home")
    for path in ("", f"pages/{home.id}/", "pages/search/?q=baking", "reports/site-history/", "reports/aging-pages/"):
        assert "Baking cakes" in edit(path), path


def test_delete() -> None:
    edit(f"pages/{pages().get(slug='green').id}/delete/", {})
    expect([page.slug for page in pages().filter(depth__gt=2)], ["baking"])
    expect(list(pages().search("teas")), [])
