from decimal import Decimal

from django.contrib.postgres.fields import ArrayField
from django.db import models
from django.db.models.functions import Lower, Now


class StatusField(models.Field):
    """Django has no field for PostgreSQL's enums."""

    def db_type(self, connection):
        return "book_status"


class Author(models.Model):
    name = models.CharField(max_length=80, unique=True)
    active = models.BooleanField(db_default=True)
    born = models.DateField(null=True)

    class Meta:
        constraints = (models.UniqueConstraint(Lower("name"), name="name_in_any_case"),)


class Book(models.Model):
    author = models.ForeignKey(Author, models.CASCADE, related_name="books")
    readers = models.ManyToManyField("auth.User")
    title = models.CharField(max_length=200, db_default="untitled", db_index=True)
    status = StatusField(db_default="draft")
    price = models.DecimalField(max_digits=8, decimal_places=2, db_default=Decimal("9.99"), db_comment="In euros")
    stock = models.PositiveIntegerField(default=0)
    details = models.JSONField(default=dict)
    tags = ArrayField(models.CharField(max_length=20), default=list)
    added = models.DateTimeField(db_default=Now())

    class Meta:
        db_table_comment = "One edition"
        constraints = (
            models.UniqueConstraint(fields=["author", "title"], name="one_title_per_author"),
            models.CheckConstraint(condition=models.Q(price__gte=0), name="price_is_not_negative"),
        )
        indexes = (
            models.Index(fields=["status", "-added"], name="book_by_status"),
            models.Index(fields=["price"], condition=models.Q(status="published"), name="book_for_sale"),
        )
