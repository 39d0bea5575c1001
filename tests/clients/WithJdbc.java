import java.io.ByteArrayInputStream;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Blob;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.sql.Types;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;

/** PostgreSQL's JDBC driver, with the DatabaseMetaData calls of migration tools. The argument is library.sql. */
public class WithJdbc {
    public static void main(String[] arguments) throws Exception {
        var env = System.getenv();
        String url = "jdbc:postgresql://%s:%s/%s".formatted(env.get("PGHOST"), env.get("PGPORT"), env.get("PGDATABASE"));
        try (Connection connection = DriverManager.getConnection(url, env.get("PGUSER"), "")) {
            List<String> schema = migrate(connection, Files.readString(Path.of(arguments[0])));
            schema.forEach(System.out::println);
            insert(connection);
            query(connection);
            blob(connection);
        }
    }

    /** JDBC has no migration tool: the schema's own IF NOT EXISTS must skip what is there. */
    static List<String> migrate(Connection connection, String script) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(script);
            List<String> schema = reflect(connection.getMetaData());
            statement.execute(script.split(";", 2)[1]);
            equal(reflect(connection.getMetaData()), schema);
            return schema;
        }
    }

    static List<String> reflect(DatabaseMetaData meta) throws SQLException {
        equal(rows(meta.getPrimaryKeys(null, "public", "book")), List.of("null|public|book|id|1|book_pkey"));
        List<String> lines = new ArrayList<>(rows(meta.getSchemas()));
        lines.addAll(rows(meta.getTables(null, "public", "%", null)));
        lines.addAll(rows(meta.getColumns(null, "public", "%", "%")));
        lines.addAll(rows(meta.getUDTs(null, "public", "%", null)));
        lines.addAll(rows(meta.getFunctions(null, "public", "%")));
        lines.addAll(rows(meta.getProcedures(null, "public", "%")));
        for (String table : List.of("author", "book")) {
            lines.addAll(rows(meta.getImportedKeys(null, "public", table)));
            lines.addAll(rows(meta.getExportedKeys(null, "public", table)));
            lines.addAll(rows(meta.getIndexInfo(null, "public", table, false, true)));
            lines.addAll(rows(meta.getBestRowIdentifier(null, "public", table, DatabaseMetaData.bestRowSession, true)));
            lines.addAll(rows(meta.getTablePrivileges(null, "public", table)));
        }
        rows(meta.getTypeInfo()).stream().filter(type -> type.matches("(book_status|jsonb|_text)\\|.*")).sorted()
            .forEach(lines::add);
        lines.add(meta.getMaxTableNameLength() + " " + meta.getMaxColumnsInIndex());
        equal(meta.getSQLKeywords().contains("vacuum"), true);
        return lines;
    }

    static void insert(Connection connection) throws SQLException {
        int author;
        try (var insert = connection.prepareStatement("INSERT INTO author (name) VALUES (?)", new String[] {"id"})) {
            insert.setString(1, "Austen");
            insert.executeUpdate();
            author = Integer.parseInt(rows(insert.getGeneratedKeys()).get(0));
        }
        String sql = "INSERT INTO book (author_id, title, status, price, details, tags) VALUES (?, ?, ?, ?, ?::jsonb, ?)";
        try (PreparedStatement insert = connection.prepareStatement(sql)) {
            for (int volume = 1; volume <= 9; volume++) {
                insert.setInt(1, author);
                insert.setString(2, "Volume " + volume);
                insert.setObject(3, List.of("draft", "published", "archived").get(volume % 3), Types.OTHER);
                insert.setBigDecimal(4, BigDecimal.valueOf(volume * 150, 2));
                insert.setString(5, "{\"pages\": %d}".formatted(volume * 100));
                insert.setArray(6, connection.createArrayOf("text", new String[] {"novel", "v" + volume}));
                insert.addBatch();
            }
            equal(insert.executeBatch().length, 9);
        }
    }

    static void query(Connection connection) throws SQLException {
        String sql = "SELECT id, status, price, details, tags FROM book WHERE status = ANY(?) AND details ?? ? ORDER BY id";
        try (PreparedStatement select = connection.prepareStatement(sql)) {
            select.setArray(1, connection.createArrayOf("book_status", new String[] {"published"}));
            select.setString(2, "pages");
            select.setMaxRows(1);
            // After five executions the driver names the statement and asks for binary results.
            for (int execution = 0; execution < 7; execution++) {
                try (ResultSet book = select.executeQuery()) {
                    equal(book.next(), true);
                    equal(book.getString("status"), "published");
                    equal(book.getBigDecimal("price"), new BigDecimal("1.50"));
                    equal(book.getString("details"), "{\"pages\": 100}");
                    equal(List.of((String[]) book.getArray("tags").getArray()), List.of("novel", "v1"));
                }
            }
            ResultSetMetaData meta = select.getMetaData();
            for (int i = 1; i <= meta.getColumnCount(); i++) {
                System.out.println(List.of(meta.getTableName(i), meta.getColumnName(i), meta.getColumnTypeName(i),
                    meta.getColumnType(i), meta.getPrecision(i), meta.isNullable(i), meta.isAutoIncrement(i)));
            }
        }

        connection.setAutoCommit(false);
        try (Statement statement = connection.createStatement()) {
            Savepoint savepoint = connection.setSavepoint();
            try {
                statement.executeUpdate("UPDATE book SET author_id = 99");
                throw new AssertionError("a missing author was accepted");
            } catch (SQLException error) {
                equal(error.getSQLState(), "23503");
                connection.rollback(savepoint);
            }
            statement.setFetchSize(2);
            equal(rows(statement.executeQuery("SELECT status, count(*) FROM catalogue GROUP BY 1 ORDER BY 1")),
                List.of("draft|3", "published|3", "archived|3"));
        }
        connection.commit();
    }

    /** Leaves out the sizes of indexes, which depend on how a server stores them. */
    /** A Blob is a large object. Hibernate's @Lob makes these calls. */
    static void blob(Connection connection) throws SQLException {
        byte[] scan = new byte[5_000_000];
        new Random(1).nextBytes(scan);
        connection.setAutoCommit(false);
        try (Statement statement = connection.createStatement();
            var insert = connection.prepareStatement("INSERT INTO cover VALUES (?)")) {
            statement.execute("CREATE TEMP TABLE cover (scan oid)");
            insert.setBlob(1, new ByteArrayInputStream(scan));
            insert.executeUpdate();
            connection.commit();
            ResultSet result = statement.executeQuery("SELECT scan FROM cover");
            result.next();
            Blob blob = result.getBlob(1);
            equal(Arrays.equals(blob.getBytes(1, (int) blob.length()), scan), true);
            blob.truncate(3);
            blob.setBytes(2, new byte[] {7, 8, 9});
            equal(Arrays.toString(blob.getBytes(1, 4)), Arrays.toString(new byte[] {scan[0], 7, 8, 9}));
            blob.free();
            equal(rows(statement.executeQuery("SELECT lo_unlink(scan) FROM cover")), List.of("1"));
            connection.commit();
        }
    }

    static List<String> rows(ResultSet result) throws SQLException {
        try (result) {
            List<String> rows = new ArrayList<>();
            ResultSetMetaData meta = result.getMetaData();
            while (result.next()) {
                List<String> values = new ArrayList<>();
                for (int i = 1; i <= meta.getColumnCount(); i++) {
                    if (!meta.getColumnLabel(i).matches("(?i)cardinality|pages")) {
                        values.add(result.getString(i));
                    }
                }
                rows.add(String.join("|", values));
            }
            return rows;
        }
    }

    static void equal(Object got, Object expected) {
        if (!expected.equals(got)) {
            throw new AssertionError("expected " + expected + ", got " + got);
        }
    }
}
