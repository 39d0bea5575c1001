"""Django's tests/test_sqlite.py, for PostgreSQL."""

import os

DATABASES = {
    alias: {"ENGINE": "django.db.backends.postgresql", "NAME": name, "USER": os.environ["PGUSER"]}
    for alias, name in [("default", "suites_django"), ("other", "suites_django_other")]
}
SECRET_KEY = "django_tests_secret_key"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "django_reporter.Runner"
