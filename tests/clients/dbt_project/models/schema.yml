sources:
  - name: public
    tables:
      - name: book
models:
  - name: book_facts
    description: One row for each book
    columns:
      - name: id
        description: The book's key
        data_tests: [unique, not_null]
