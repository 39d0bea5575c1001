"""LlamaIndex's PGVectorStore: vector, text and hybrid search, with indexed metadata keys and made-up embeddings."""

import asyncio
from functools import cache

from llama_index.core import MockEmbedding, VectorStoreIndex
from llama_index.core.schema import NodeRelationship, RelatedNodeInfo, TextNode
from llama_index.core.vector_stores import MetadataFilter, MetadataFilters
from llama_index.vector_stores.postgres import PGVectorStore
from program import DATABASE, HOST, PASSWORD, PORT, USER, expect, sql

PIP = ["llama-index-core==0.14.25", "llama-index-vector-stores-postgres==0.9.0"]

TOPICS = ["rivers flowing", "mountains rising", "cities growing", "forests burning"]


class Embedding(MockEmbedding):
    def _get_query_embedding(self, query: str) -> list[float]:
        """Note N is the Nth nearest to every query."""
        return [1.0, 0.0, 0.0]

    async def _aget_query_embedding(self, query: str) -> list[float]:
        return self._get_query_embedding(query)


@cache
def index() -> VectorStoreIndex:
    store = PGVectorStore.from_params(
        host=HOST,
        port=PORT,
        database=DATABASE,
        user=USER,
        password=PASSWORD,
        table_name="notes",
        embed_dim=3,
        hybrid_search=True,
        use_jsonb=True,
        indexed_metadata_keys={("topic", "text"), ("year", "float"), ("tags", "text[]")},
        hnsw_kwargs={"hnsw_m": 16, "hnsw_ef_construction": 64, "hnsw_ef_search": 200},
    )
    return VectorStoreIndex.from_vector_store(store, Embedding(embed_dim=3))


def search(query: str, **options: object) -> list[int]:
    return [int(found.node_id) for found in index().as_retriever(similarity_top_k=3, **options).retrieve(query)]


def only(key: str, operator: str, value: object) -> MetadataFilters:
    return MetadataFilters(filters=[MetadataFilter(key=key, operator=operator, value=value)])


def test_insert() -> None:
    nodes = [
        TextNode(
            id_=str(n),
            text=f"A note about {TOPICS[n % 4]}{' and zebras' if n == 77 else ''}",
            embedding=[1.0, n / 50, 0.0],
            metadata={"topic": TOPICS[n % 4].split()[0], "year": 1900 + n, "tags": [f"t{n % 5}", "all"]},
            relationships={NodeRelationship.SOURCE: RelatedNodeInfo(node_id=f"document {n // 2}")},
        )
        for n in range(120)
    ]
    index().insert_nodes(nodes)
    expect(sql("SELECT count(*) FROM data_notes"), ["120"])
    # The key, the text, the document, the embedding and three keys of the metadata.
    expect(sql("SELECT count(*) FROM pg_indexes WHERE tablename = 'data_notes'"), ["7"])


def test_vector_search() -> None:
    expect(search("anything"), [0, 1, 2])


def test_filters() -> None:
    expect(search("anything", filters=only("topic", "==", "cities")), [2, 6, 10])
    expect(search("anything", filters=only("year", ">=", 1950)), [50, 51, 52])
    expect(search("anything", filters=only("topic", "in", ["rivers", "forests"])), [0, 3, 4])
    expect(search("anything", filters=only("tags", "contains", "t3")), [3, 8, 13])
    expect(search("anything", filters=only("tags", "any", ["t1", "t4"])), [1, 4, 6])


def test_text_and_hybrid_search() -> None:
    expect(search("zebra", vector_store_query_mode="sparse"), [77])
    expect(search("zebra", vector_store_query_mode="hybrid"), [0, 1, 2, 77])
    expect(search("zebra", vector_store_query_mode="hybrid", filters=only("topic", "==", "mountains")), [1, 5, 9, 77])


def test_asynchronous_search() -> None:
    retriever = index().as_retriever(similarity_top_k=2, vector_store_query_mode="hybrid")
    expect([found.node_id for found in asyncio.run(retriever.aretrieve("zebra"))], ["0", "1", "77"])


def test_delete() -> None:
    index().vector_store.delete("document 0")
    index().vector_store.delete_nodes(filters=only("topic", "==", "cities"))
    index.cache_clear()
    expect(search("anything"), [3, 4, 5])
