"""pgvector-python with psycopg, asyncpg and SQLAlchemy, and both stores of langchain-postgres."""

import asyncio

import asyncpg
import psycopg
import sqlalchemy as sa
from expect import equal
from langchain_core.embeddings import DeterministicFakeEmbedding
from langchain_postgres import Column, PGEngine, PGVector, PGVectorStore
from langchain_postgres.v2.indexes import HNSWIndex, HNSWQueryOptions, IVFFlatIndex
from pgvector.asyncpg import register_vector as register_asyncpg
from pgvector.psycopg import Bit, HalfVector, SparseVector, Vector, register_vector
from pgvector.sqlalchemy import VECTOR

URL = "postgresql+psycopg://"
EMBEDDING = DeterministicFakeEmbedding(size=48)
TEXTS = [f"text {n}" for n in range(30)]
METADATA = [{"n": n} for n in range(30)]


def with_sqlalchemy():
    engine = sa.create_engine(URL)
    items = sa.Table("items", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True), sa.Column("v", VECTOR(2)))
    options = {"postgresql_with": {"m": 8, "ef_construction": 32}, "postgresql_ops": {"v": "vector_l2_ops"}}
    sa.Index("nearest", items.c.v, postgresql_using="hnsw", **options)
    items.create(engine)
    with engine.begin() as connection:
        connection.execute(items.insert(), [{"id": n, "v": [n, 0]} for n in range(300)])
        distance = items.c.v.l2_distance([7.25, 0]).label("distance")
        query = sa.select(items.c.id, distance).where(distance < 1.5).order_by(distance).offset(1).limit(5)
        equal(connection.execute(query).all(), [(8, 0.75), (6, 1.25)])
    print(sa.inspect(engine).get_indexes("items"), sa.inspect(engine).get_columns("items")[1])


def with_psycopg(connection):
    register_vector(connection)
    values = [Vector([1, 2]), HalfVector([1.5]), SparseVector([0, 2]), Bit("101")]
    print(connection.execute("SELECT %b, %b, %b, %b <~> '111'", values).fetchall())
    print(connection.execute("SELECT %t, %t, %t, %t <~> '111'", values, binary=True).fetchall())
    with connection.cursor().copy("COPY items FROM STDIN (FORMAT binary)") as copy:
        copy.set_types(["int4", "vector"])
        copy.write_row([1000, [5, 9]])


async def with_asyncpg():
    connection = await asyncpg.connect()
    await register_asyncpg(connection)
    equal(await connection.fetchval("SELECT id FROM items ORDER BY v <-> $1 LIMIT $2", [5, 8], 1), 1000)
    await connection.close()


def use(store):
    ids = store.add_texts(TEXTS, METADATA)
    equal(store.similarity_search("text 7", k=1)[0].page_content, "text 7")
    store.delete([ids[7]])
    found = store.similarity_search_with_score("text 7", k=4, filter={"n": {"$lt": 12}})
    print([(document.page_content, round(score, 3)) for document, score in found])
    print([document.page_content for document in store.max_marginal_relevance_search("text 9", k=3)])


def with_langchain(connection):
    store = PGVector(EMBEDDING, connection=URL, embedding_length=48)
    connection.execute("CREATE INDEX ON langchain_pg_embedding USING hnsw (embedding vector_cosine_ops)")
    use(store)
    engine = PGEngine.from_connection_string(URL)
    engine.init_vectorstore_table("documents", 48, metadata_columns=[Column("n", "integer")])
    options = {"metadata_columns": ["n"], "index_query_options": HNSWQueryOptions(ef_search=80)}
    store = PGVectorStore.create_sync(engine, EMBEDDING, "documents", **options)
    store.apply_vector_index(HNSWIndex())
    use(store)
    store.apply_vector_index(IVFFlatIndex(name="second", lists=2), concurrently=True)
    equal(store.is_valid_index("second"), True)
    print(connection.execute("SELECT indexdef FROM pg_indexes WHERE tablename = 'documents' ORDER BY 1").fetchall())
    store.drop_vector_index()


with psycopg.connect(autocommit=True) as shared:
    shared.execute("CREATE EXTENSION vector")
    with_sqlalchemy()
    with_psycopg(shared)
    asyncio.run(with_asyncpg())
    with_langchain(shared)
