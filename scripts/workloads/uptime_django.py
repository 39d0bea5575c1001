"""A client of `uptime` that uses Django's ORM. uptime_clients.py describes its arguments, its steps and its output."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from threading import Event

import django  # type: ignore[import-not-found]
from django.conf import settings  # type: ignore[import-not-found]
from django.contrib.postgres import functions  # type: ignore[import-not-found]
from django.db import (  # type: ignore[import-not-found]
    Error,
    connection,
    models,
    transaction,
)

PORT, DATABASE, CONNECTIONS, MODE = sys.argv[1:]
# After an error, and between attempts to connect.
REST_SECONDS = 0.1

ADDRESS = {"HOST": "127.0.0.1", "PORT": PORT, "NAME": DATABASE, "USER": "shanghai"}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **ADDRESS}})
django.setup()
stop = Event()


class Entry(models.Model):  # type: ignore[misc]
    worker = models.IntegerField()
    step = models.IntegerField()
    created = models.DateTimeField(db_default=functions.TransactionNow())

    class Meta:
        app_label, db_table = "uptime", "django_entries"


class Counter(models.Model):  # type: ignore[misc]
    total = models.IntegerField()

    class Meta:
        app_label, db_table = "uptime", "django_counters"


def say(*words: object) -> None:
    """In one write, so that the threads' lines do not mix."""
    os.write(sys.stdout.fileno(), f"{' '.join(map(str, words))}\n".encode())


def acknowledge(worker: int, step: int, entry: Entry) -> None:
    created = (entry.created - datetime.fromtimestamp(0, UTC)) // timedelta(microseconds=1)
    say("commit", worker, step, time.time_ns() // 1000, entry.pk, created)


def take_step(worker: int, step: int) -> None:
    counter = Counter.objects.filter(pk=worker)
    if step % 2 == 0:
        with transaction.atomic():
            entry = Entry.objects.create(worker=worker, step=step)
            counter.update(total=models.F("total") + 1)
            entry.refresh_from_db()
            total = counter.get().total
        acknowledge(worker, step, entry)
    else:
        acknowledge(worker, step, Entry.objects.create(worker=worker, step=step))
        total = counter.get().total
    say("read", worker, step, total)


def first_of(error: BaseException) -> BaseException:
    """The driver's own error, and not one from Django's attempt to recover."""
    return first_of(error.__context__) if error.__context__ else error


def work(worker: int) -> None:
    step = 0
    while not stop.is_set():
        try:
            connection.ensure_connection()
        except Error:
            if MODE == "once":
                raise
            connection.close()
            time.sleep(REST_SECONDS)
            continue
        # Django may replace a lost connection by itself.
        original = connection.connection
        try:
            take_step(worker, step)
        except Error as error:
            first = first_of(error)
            code = getattr(first, "sqlstate", None) or "none"
            say("error", worker, step, code, "lost" if original.closed else "kept", *repr(first).split())
            if original.closed:
                connection.close()
                if MODE == "once":
                    return
            time.sleep(REST_SECONDS)
        step += 1


with ThreadPoolExecutor(int(CONNECTIONS)) as pool:
    results = pool.map(work, range(int(CONNECTIONS)))
    try:
        sys.stdin.read()
    finally:
        stop.set()
    list(results)
