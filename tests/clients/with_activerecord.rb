# Rails's ActiveRecord, over the pg gem.

require "active_record"
require "stringio"

ActiveRecord::Base.establish_connection(adapter: "postgresql")
ActiveRecord::Migration.verbose = false
# Before Rails 7, an application must declare its enums for schema.rb.
ActiveRecord::Base.connection.native_database_types[:enum] = { name: "book_status" }
ActiveRecord::ConnectionAdapters::PostgreSQL::TableDefinition.define_method(:enum) do |name, **options|
  column(name, :enum, **options)
end

class CreateLibrary < ActiveRecord::Migration[6.1]
  def change
    create_table :authors do |t|
      t.string :name, limit: 80, null: false, index: { unique: true }
      t.uuid :key, default: -> { "gen_random_uuid()" }
      t.boolean :active, default: true, null: false
      t.date :born, default: "1900-01-01"
      t.timestamps
      t.index "lower(name)", name: "authors_by_name"
    end
    create_table :books, comment: "One edition" do |t|
      t.references :author, null: false, foreign_key: { on_delete: :cascade }
      t.string :title, default: "untitled", null: false
      t.column :status, :book_status, default: "draft", null: false
      t.decimal :price, precision: 8, scale: 2, default: 9.99, comment: "In euros"
      t.integer :stock, default: -1
      t.jsonb :details, default: {}, null: false
      t.text :tags, array: true, default: [], null: false
      t.index %i[author_id title], unique: true
      t.index :price, where: "status = 'published'", order: :desc
      t.check_constraint "price >= 0", name: "price_is_not_negative"
    end
  end
end

class Author < ActiveRecord::Base
  has_many :books
end

class Book < ActiveRecord::Base
  belongs_to :author
  enum status: %w[draft published archived].index_with(&:itself)
end

def equal(got, expected)
  raise "expected #{expected.inspect}, got #{got.inspect}" unless got == expected
end

def migrator(direction)
  migrations = [CreateLibrary.new("CreateLibrary", 1)]
  ActiveRecord::Migrator.new(direction, migrations, ActiveRecord::SchemaMigration)
end

def schema_rb
  ActiveRecord::SchemaDumper.dump(ActiveRecord::Base.connection, StringIO.new).string
end

def migrate_and_reflect
  ActiveRecord::Base.connection.execute("CREATE TYPE book_status AS ENUM ('draft', 'published', 'archived')")
  equal migrator(:up).migrate.size, 1
  equal migrator(:up).migrate, []

  schema = schema_rb
  raise schema if schema.include?("Could not dump")
  # Each server comes with its own extensions.
  puts schema.lines.grep_v(/enable_extension/)
  # As db:schema:load does. The tables that it makes must dump as before.
  eval(schema)
  equal schema_rb, schema
end

def query
  draft = Book.new
  equal [draft.title, draft.status, draft.price, draft.stock, draft.details, draft.tags],
        ["untitled", "draft", BigDecimal("9.99"), -1, {}, []]
  austen = Author.create!(name: "Austen")
  emma = austen.books.create!(title: "Emma", status: :published, details: { pages: 474 }, tags: %w[novel comedy])
  austen.books.create!([{ title: "Lady Susan", status: :archived }, { title: "Sanditon" }])

  equal Book.order(:status).pluck(:title), ["Sanditon", "Emma", "Lady Susan"]
  equal Book.published.where("details @> ?", { pages: 474 }.to_json).to_a, [emma]
  equal Book.where("? = ANY(tags)", "comedy").pick(:details, :tags), [{ "pages" => 474 }, %w[novel comedy]]
  equal Author.joins(:books).where(books: { status: %w[draft archived] }).group(:name).count, { "Austen" => 2 }
  equal Author.eager_load(:books).first.books.size, 3

  Book.upsert_all([{ author_id: austen.id, title: "Emma", stock: 5 }], unique_by: %i[author_id title])
  emma.with_lock do
    Book.transaction(requires_new: true) { austen.books.create!(title: "Emma") }
    raise "a duplicate was accepted"
  rescue ActiveRecord::RecordNotUnique
    emma.increment!(:stock)
  end
  equal emma.reload.stock, 6

  ActiveRecord::Base.connection.reset_pk_sequence!("books")
  equal austen.books.create!(title: "Persuasion").id, 4
  austen.destroy!
  equal Book.count, 0
end

migrate_and_reflect
query
migrator(:down).migrate
equal ActiveRecord::Base.connection.tables.sort, %w[ar_internal_metadata schema_migrations]
