"""SQLAlchemy and Alembic, over psycopg."""

import enum
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata, produce_migrations
from alembic.migration import MigrationContext
from alembic.operations import Operations
from expect import equal, raises
from sqlalchemy.dialects.postgresql import ARRAY, JSONB, insert
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    Session,
    mapped_column,
    relationship,
    selectinload,
)


class Status(enum.Enum):
    draft = 1
    published = 2
    archived = 3


class Base(DeclarativeBase):
    pass


class Author(Base):
    __tablename__ = "author"
    id: Mapped[int] = mapped_column(primary_key=True)
    key: Mapped[UUID] = mapped_column(server_default=sa.func.gen_random_uuid())
    name: Mapped[str] = mapped_column(sa.String(80), unique=True)
    active: Mapped[bool] = mapped_column(server_default=sa.true())
    born: Mapped[date | None]
    books: Mapped[list["Book"]] = relationship(order_by="Book.title", passive_deletes="all")


class Book(Base):
    __tablename__ = "book"
    id: Mapped[int] = mapped_column(sa.BigInteger, sa.Identity(start=100), primary_key=True)
    author_id: Mapped[int] = mapped_column(sa.ForeignKey("author.id", ondelete="CASCADE"), index=True)
    title: Mapped[str] = mapped_column(sa.String(200), server_default="untitled")
    status: Mapped[Status] = mapped_column(sa.Enum(Status, name="book_status"), server_default="draft")
    price: Mapped[Decimal] = mapped_column(sa.Numeric(8, 2), server_default="9.99", comment="In euros")
    details: Mapped[dict] = mapped_column(JSONB, server_default="{}")
    tags: Mapped[list[str]] = mapped_column(ARRAY(sa.Text), server_default="{}")
    added: Mapped[datetime] = mapped_column(sa.DateTime(timezone=True), server_default=sa.func.now())
    __table_args__ = (
        sa.UniqueConstraint("author_id", "title", name="one_title_per_author"),
        sa.CheckConstraint("price >= 0", name="price_is_not_negative"),
        sa.Index("book_by_title", sa.func.lower(sa.literal_column("title"))),
        sa.Index("book_for_sale", "price", postgresql_where=sa.text("status = 'published'")),
        {"comment": "One edition"},
    )


def migration_context(connection):
    return MigrationContext.configure(connection, opts={"compare_type": True, "compare_server_default": True})


def migrate(engine):
    """Applies what `alembic revision --autogenerate` would write, and checks that a second run finds nothing."""
    with engine.begin() as connection:
        context = migration_context(connection)
        steps = produce_migrations(context, Base.metadata).upgrade_ops.ops
        assert steps
        for step in steps:
            for operation in getattr(step, "ops", [step]):
                Operations(context).invoke(operation)
    with engine.connect() as connection:
        equal(compare_metadata(migration_context(connection), Base.metadata), [])


def reflect(engine):
    inspector = sa.inspect(engine)
    print(inspector.get_schema_names(), inspector.get_enums(), sorted(inspector.get_sequence_names()))
    equal(sorted(inspector.get_table_names()), ["author", "book"])
    for table in ["author", "book"]:
        print(inspector.get_table_comment(table), inspector.get_pk_constraint(table))
        print(*inspector.get_columns(table), sep="\n")
        print(*inspector.get_foreign_keys(table), *inspector.get_indexes(table), sep="\n")
        print(*inspector.get_unique_constraints(table), *inspector.get_check_constraints(table), sep="\n")
    book = sa.Table("book", sa.MetaData(), autoload_with=engine)
    equal(book.c.status.type.enums, ["draft", "published", "archived"])


def query(session):
    austen = Author(name="Austen", born=date(1775, 12, 16))
    austen.books = [
        Book(title="Emma", status=Status.published, details={"pages": 474}, tags=["novel", "comedy"]),
        Book(title="Lady Susan", status=Status.archived, details={"pages": 80}, tags=["letters"]),
        Book(title="Sanditon"),
    ]
    session.add(austen)
    session.commit()

    def titles(*conditions):
        return session.scalars(sa.select(Book.title).where(*conditions).order_by(Book.status)).all()

    equal(titles(), ["Sanditon", "Emma", "Lady Susan"])
    equal(titles(Book.status > Status.draft), ["Emma", "Lady Susan"])
    equal(titles(Book.status.in_([Status.draft])), ["Sanditon"])
    equal(titles(Book.details["pages"].as_integer() > 100), ["Emma"])
    equal(titles(Book.details.contains({"pages": 80})), ["Lady Susan"])
    equal(titles(Book.tags.overlap(["comedy", "verse"])), ["Emma"])
    equal(titles(Book.tags[1] == "letters"), ["Lady Susan"])

    last = session.scalars(sa.select(Author).options(selectinload(Author.books))).one().books[-1]
    equal((last.status, last.price, last.details, last.tags), (Status.draft, Decimal("9.99"), {}, []))

    upsert = insert(Book).values(author_id=austen.id, title="Emma", tags=["classic"])
    upsert = upsert.on_conflict_do_update("one_title_per_author", set_={"tags": Book.tags + upsert.excluded.tags})
    equal(session.scalar(upsert.returning(Book.tags)), ["novel", "comedy", "classic"])

    with raises(sa.exc.IntegrityError, "price_is_not_negative"), session.begin_nested():
        last.price = -1
    session.delete(austen)
    session.commit()
    equal(titles(), [])


def main():
    engine = sa.create_engine("postgresql+psycopg://")
    migrate(engine)
    reflect(engine)
    with Session(engine) as session:
        query(session)

    Author.__table__.append_column(sa.Column("country", sa.String(2), server_default="GB", nullable=False))
    Author.__table__.c.name.type = sa.String(120)
    migrate(engine)

    Base.metadata.drop_all(engine)
    inspector = sa.inspect(engine)
    equal((inspector.get_table_names(), inspector.get_enums()), ([], []))


main()
