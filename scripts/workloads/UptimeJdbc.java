// A client of `uptime` that uses JDBC. uptime_clients.py describes its arguments, its steps and its output.

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

public class UptimeJdbc {
    // After an error, and between attempts to connect.
    static final int REST_MILLISECONDS = 100;
    static volatile boolean isStopping;

    record Entry(int id, Instant created) {}

    public static void main(String[] arguments) throws Exception {
        String url = "jdbc:postgresql://127.0.0.1:" + arguments[0] + "/" + arguments[1] + "?user=shanghai&sslmode=disable";
        var pool = Executors.newCachedThreadPool();
        var results = new ArrayList<Future<?>>();
        for (int each = 0; each < Integer.parseInt(arguments[2]); each++) {
            int worker = each;
            results.add(pool.submit(() -> {
                work(url, worker, arguments[3].equals("reconnect"));
                return null;
            }));
        }
        System.in.readAllBytes();
        isStopping = true;
        pool.shutdown();
        for (var result : results) result.get();
    }

    static void work(String url, int worker, boolean reconnects) throws Exception {
        int step = 0;
        do {
            try (Connection connection = DriverManager.getConnection(url)) {
                while (!isStopping && !connection.isClosed()) {
                    try {
                        takeStep(connection, worker, step);
                    } catch (SQLException error) {
                        String code = error.getSQLState() == null ? "none" : error.getSQLState();
                        String fate = recover(connection) ? "kept" : "lost";
                        say("error", worker, step, code + " " + fate + " " + error.toString().replaceAll("\\s+", " "));
                        Thread.sleep(REST_MILLISECONDS);
                    }
                    step++;
                }
            } catch (SQLException refusal) {
                if (!reconnects) throw refusal;
                Thread.sleep(REST_MILLISECONDS);
            }
        } while (reconnects && !isStopping);
    }

    /** Ends a failed transaction, and closes the connection if it no longer works. */
    static boolean recover(Connection connection) throws SQLException {
        try {
            if (!connection.getAutoCommit()) connection.rollback();
            if (connection.isValid(0)) return true;
        } catch (SQLException lost) {
            // The caller reports the first error.
        }
        connection.close();
        return false;
    }

    static void takeStep(Connection connection, int worker, int step) throws SQLException {
        boolean isTransaction = step % 2 == 0;
        connection.setAutoCommit(!isTransaction);
        Entry entry = entry(connection, "INSERT INTO jdbc_entries (worker, step, created) VALUES (?, ?, now()) RETURNING id, created", worker, step);
        int total;
        if (isTransaction) {
            try (var update = prepare(connection, "UPDATE jdbc_counters SET total = total + 1 WHERE id = ?", worker)) {
                update.executeUpdate();
            }
            entry = entry(connection, "SELECT id, created FROM jdbc_entries WHERE id = ?", entry.id());
            total = total(connection, worker);
            connection.commit();
            acknowledge(worker, step, entry);
        } else {
            acknowledge(worker, step, entry);
            total = total(connection, worker);
        }
        say("read", worker, step, total);
    }

    static Entry entry(Connection connection, String sql, int... values) throws SQLException {
        try (var statement = prepare(connection, sql, values)) {
            ResultSet row = firstRow(statement);
            return new Entry(row.getInt(1), row.getObject(2, OffsetDateTime.class).toInstant());
        }
    }

    static int total(Connection connection, int worker) throws SQLException {
        try (var statement = prepare(connection, "SELECT total FROM jdbc_counters WHERE id = ?", worker)) {
            return firstRow(statement).getInt(1);
        }
    }

    static ResultSet firstRow(PreparedStatement statement) throws SQLException {
        ResultSet rows = statement.executeQuery();
        if (!rows.next()) throw new IllegalStateException("no row from " + statement);
        return rows;
    }

    static PreparedStatement prepare(Connection connection, String sql, int... values) throws SQLException {
        PreparedStatement statement = connection.prepareStatement(sql);
        for (int at = 0; at < values.length; at++) statement.setInt(at + 1, values[at]);
        return statement;
    }

    static void acknowledge(int worker, int step, Entry entry) {
        say("commit", worker, step, microseconds(Instant.now()) + " " + entry.id() + " " + microseconds(entry.created()));
    }

    static long microseconds(Instant time) {
        return ChronoUnit.MICROS.between(Instant.EPOCH, time);
    }

    static void say(String kind, int worker, int step, Object rest) {
        System.out.println(kind + " " + worker + " " + step + " " + rest);
    }
}
