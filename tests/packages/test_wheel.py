"""The installed wheel: its command, its module and its pytest plugin."""

import os
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from importlib import metadata
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import shanghai_db

COMMAND = Path(sys.executable).with_name("shanghai")
SSL_REQUEST = bytes.fromhex("0000000804d2162f")


def query(url, sql):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchall() if cursor.description else None


def connect(node):
    return socket.create_connection(("127.0.0.1", urlsplit(node.url).port))


def pid_of(cluster):
    return cluster._control._process.pid


def run_pytest(directory, source, *options):
    (directory / "test_it.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "--quiet", *options]
    return subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True, check=False).stdout


def test_the_command_becomes_the_binary():
    with subprocess.Popen([COMMAND, "start", "--temporary"], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert query(process.stdout.readline().strip(), "SELECT 1") == [(1,)]
            assert Path(f"/proc/{process.pid}/exe").samefile(shanghai_db.BINARY)
        finally:
            process.terminate()


def test_the_wheel_states_what_it_needs_and_contains():
    wheel = metadata.distribution("shanghai-db")
    assert "Tag: py3-none-manylinux_2_" in wheel.read_text("WHEEL")
    assert "GLIBCXX_3.4." in wheel.metadata["Description"]
    assert "Private :: Do Not Upload" in wheel.metadata.get_all("Classifier")
    assert wheel.requires is None
    assert wheel.locate_file("shanghai_db/py.typed").exists()
    licenses = wheel.locate_file("shanghai_db/THIRD-PARTY-LICENSES.txt").read_text()
    for name in ("RocksDB", "jemalloc", "Zstandard", "LZ4", "uPlot", "The Chinook", "tokio"):
        assert f"\n{name}" in licenses


def test_a_cluster_outlives_the_thread_that_started_it_and_ends_on_close():
    with ThreadPoolExecutor() as threads:
        cluster = threads.submit(shanghai_db.cluster, settings={"work_mem": "7MB"}).result()
    with cluster:
        assert query(cluster.url, "SHOW work_mem") == [("7MB",)]
        with ThreadPoolExecutor() as threads:
            databases = list(threads.map(lambda _: cluster.create_database(), range(3)))
        assert len({database.name for database in databases}) == 3
    assert not cluster.directory.exists()
    with pytest.raises(shanghai_db.Error, match="the cluster is closed"):
        cluster.catch_up()


def test_a_failed_start_reports_the_reason():
    with pytest.raises(shanghai_db.Error, match=r"(?s)exited with status.*no_such_setting"):
        shanghai_db.cluster(settings={"no_such_setting": 1})


def test_a_refused_request_leaves_the_cluster_usable(shanghai_cluster):
    with pytest.raises(shanghai_db.Error, match="7"):
        shanghai_cluster.kill(7)
    with pytest.raises(shanghai_db.Error, match="there is no node 0"):
        shanghai_cluster.node(0)
    with shanghai_cluster.create_database() as database:
        assert query(database.url, "SELECT current_database()") == [(database.name,)]
    with pytest.raises(psycopg.OperationalError, match="does not exist"):
        query(database.url, "SELECT 1")


def test_a_dead_binary_is_an_error(shanghai_cluster):
    os.kill(pid_of(shanghai_cluster), signal.SIGKILL)
    with pytest.raises(shanghai_db.Error, match="was ended by signal 9"):
        shanghai_cluster.catch_up()


def test_ctrl_c_in_a_request_closes_the_cluster(shanghai_cluster):
    """The pool has replaced the cluster that the previous test killed."""
    pid = pid_of(shanghai_cluster)
    main = threading.main_thread().ident

    def interrupt(*_):
        os.kill(pid, signal.SIGCONT)
        raise KeyboardInterrupt

    def signal_the_request():
        while sys._current_frames()[main].f_code.co_name != "_read_line":
            time.sleep(0.01)
        signal.pthread_kill(main, signal.SIGINT)

    os.kill(pid, signal.SIGSTOP)
    previous = signal.signal(signal.SIGINT, interrupt)
    threading.Thread(target=signal_the_request, daemon=True).start()
    with pytest.raises(KeyboardInterrupt):
        shanghai_cluster.create_database()
    signal.signal(signal.SIGINT, previous)
    assert not shanghai_cluster.directory.exists()
    with pytest.raises(shanghai_db.Error, match="interrupted"):
        shanghai_cluster.catch_up()


def test_a_killed_program_leaves_no_cluster():
    program = "import shanghai_db; c = shanghai_db.cluster(); print(c._control._process.pid, c.directory); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-u", "-c", program], **pipes) as process:
        pid, directory = process.stdout.readline().split()
        binary = os.pidfd_open(int(pid))
        process.kill()
    assert select.select([binary], [], [], 60)[0]
    os.close(binary)
    assert not Path(directory).exists()


@pytest.mark.shanghai(nodes=3, settings={"unavailable_timeout": "30s"})
def test_faults_last_until_heal(shanghai_database):
    cluster = shanghai_database.cluster
    query(shanghai_database.url, "CREATE TABLE notes (id int)")
    cluster.delay(25)
    start = time.monotonic()
    query(shanghai_database.url, "INSERT INTO notes VALUES (1)")
    assert time.monotonic() - start >= 0.05

    cluster.kill(2)
    with pytest.raises(ConnectionRefusedError):
        connect(cluster.node(2))

    cluster.pause(3)
    with connect(cluster.node(3)) as paused:
        paused.sendall(SSL_REQUEST)
        assert not select.select([paused], [], [], 0.2)[0]
        cluster.heal()
        assert paused.recv(1)
    assert query(shanghai_database.url_at(2), "SELECT id FROM notes") == [(1,)]


MIGRATED = """
import psycopg, pytest

@pytest.fixture(scope="session")
def shanghai_migrate():
    def migrate(url):
        with open("migrations", "a") as log, psycopg.connect(url) as connection:
            print(url, file=log)
            connection.execute(SQL)
    return migrate

@pytest.mark.parametrize("id", range(4))
def test_sees_only_its_own_row(shanghai_database, id):
    with psycopg.connect(shanghai_database.url) as connection:
        connection.execute("INSERT INTO notes VALUES (%s)", [id])
        assert connection.execute("SELECT id FROM notes").fetchall() == [(id,)]
"""


def test_each_worker_migrates_once_and_each_test_gets_a_clone(tmp_path):
    output = run_pytest(tmp_path, f"SQL = 'CREATE TABLE notes (id int)'{MIGRATED}", "--numprocesses=2")
    assert "4 passed" in output, output
    urls = (tmp_path / "migrations").read_text().split()
    assert len(urls) == len({urlsplit(url).port for url in urls}) == 2


def test_a_failed_migration_is_reported_and_not_repeated(tmp_path):
    output = run_pytest(tmp_path, f"SQL = 'SELECT 1 / 0'{MIGRATED}")
    assert "4 errors" in output and "division by zero" in output, output
    assert len((tmp_path / "migrations").read_text().split()) == 1


def test_other_tests_start_nothing(tmp_path):
    source = """
import os, pytest

def test_has_no_child_and_no_fixture(request):
    assert request.config.pluginmanager.has_plugin("shanghai")
    assert request.fixturenames == ["request"]
    with pytest.raises(ChildProcessError):
        os.waitpid(-1, os.WNOHANG)
"""
    output = run_pytest(tmp_path, source)
    assert "1 passed" in output, output
