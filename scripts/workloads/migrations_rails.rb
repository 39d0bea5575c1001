# Applies one migration to the tables of `migrations` with Rails's own migrator. Its arguments are a port and a database.

require "active_record"

ActiveRecord::Base.establish_connection(adapter: "postgresql", host: "127.0.0.1", port: ARGV[0], database: ARGV[1], username: "shanghai")
ActiveRecord::Migration.verbose = false

class AddSellers < ActiveRecord::Migration[6.1]
  def change
    add_reference :t, :seller, foreign_key: { to_table: :owners }
    change_column_null :t, :n, false
    add_index :t, :code, unique: true, name: "i"
  end
end

migration = AddSellers.new("AddSellers", (Time.now.to_f * 1000).to_i)
ActiveRecord::Migrator.new(:up, [migration], ActiveRecord::SchemaMigration).migrate
