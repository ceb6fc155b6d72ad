#!/usr/bin/env python3
"""Tests the program ottla-connect: kills, dead letters, secrets, bad input, access to the API, `try`, backups and `ottla doctor`.

  worker.py [WORD]...    runs the tests with these words in their names; without a word, all of them and rest.py
"""

import base64
import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import rest
import rotation
import worker_secrets
from support import LIMIT, ROOT, Broker, Results, Worker, program, until

TEXT = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
PASSWORD = "only-for-this-test"


def source(file, topic, **more):
    return {"connector.class": "FileStreamSource", "file": str(file), "topic": topic, **TEXT, **more}


def sink(file, topic, **more):
    return {"connector.class": "FileStreamSink", "file": str(file), "topics": topic, **TEXT, **more}


def lines(file):
    return file.read_text().splitlines() if file.exists() else []


def command(*arguments):
    return subprocess.run([program(), *map(str, arguments)], text=True, capture_output=True, timeout=LIMIT, check=False)


def a_killed_worker_is_replaced(broker):
    workers = [Worker(broker, "--group", "kills", "--session-timeout", "6s").start() for _ in range(2)]
    file, copy = broker.folder / "in.txt", broker.folder / "copy.txt"
    wanted = [f"line {number}" for number in range(30_000)]
    file.write_bytes(b"\xef\xbb\xbf" + "".join(f"{it}\r\n" for it in wanted[:20_000]).encode())
    workers[0].put("in", source(file, "copied", **{"batch.size": "10", "topic.creation.default.partitions": "1"}))
    workers[1].put("copy", sink(copy, "copied"))
    until("the first lines", lambda: lines(copy))
    owner = workers[0].wait("in")[0]["worker_id"]
    killed, other = sorted(workers, key=lambda it: it.address != owner)
    killed.kill()
    with open(file, "a") as out:
        out.writelines(f"{it}\n" for it in wanted[20_000:])
    until("the last line", lambda: wanted[-1] in lines(copy))
    assert broker.lines("copied") == wanted
    assert set(lines(copy)) >= set(wanted)
    until("the lag to be zero", lambda: other.wait("copy")[0]["lag"] == 0)
    metrics = other.call("GET", "/metrics")[1]
    assert 'ottla_connect_task_state{connector="in",task="0",state="running"} 1' in metrics
    shipped = "".join(it.read_text() for it in (ROOT / "crates/server/dist/monitoring/connect").iterdir())
    missing = {it for it in re.findall(r"ottla_connect_\w+", shipped) if f"# TYPE {it} " not in metrics}
    assert missing == {"ottla_connect_task_lag_seconds", "ottla_connect_task_retained_bytes"}, "only PostgreSQL has these"
    assert other.stop() == 0


def bad_records_fail_a_sink_or_become_dead_letters(broker):
    worker, file = Worker(broker, "--group", "letters").start(), broker.folder / "good.txt"
    broker.run("topic", "create", "mixed", "--partitions", 1)
    broker.run("produce", "mixed", text='"one"\n\0\0\0\0\7avro\n"two"\n')
    worker.put("picky", sink(file, "mixed", **{"value.converter": "JsonConverter", "value.converter.schemas.enable": "false"}))
    trace = worker.wait("picky", "FAILED")[0]["trace"]
    assert "offset 1 of topic mixed, partition 0" in trace and "Avro with schema 7" in trace, trace
    assert worker.call("PATCH", "/connectors/picky/config", {"errors.tolerance": "all"})[0] == 200
    until("the last record", lambda: "two" in lines(file))
    assert lines(file) == ["one", "two"]
    [letter] = broker.run("consume", "connect-picky-dead-letters", "--until-end", "--output", "json").splitlines()
    assert "__connect.errors.offset" in letter and "VALUE_CONVERTER" in letter, letter


def a_source_has_dead_letters_and_recovers_by_itself(broker):
    worker, file = Worker(broker, "--group", "sources").start(), broker.folder / "latin.txt"
    file.mkdir()
    worker.put("latin", source(file, "latin", **{"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "bad"}))
    worker.wait("latin", "FAILED")
    file.rmdir()
    file.write_bytes(b"one\nf\xfcr\n" + b"x" * (2 << 20) + b"\ntwo\n")
    until("the good lines", lambda: broker.lines("latin") == ["one", "two"])
    assert len(broker.lines("bad", r"%o\n")) == 2
    assert worker.wait("latin")[0]["restarts"] >= 1


def mistakes_are_refused_all_at_once(broker):
    allowed, outside = broker.folder / "in.txt", broker.folder.parent / "connect-outside.txt"
    (broker.folder / "link").symlink_to(outside)
    worker = Worker(broker, "--group", "input", "--allow-env", "SECRET", variables={"SECRET": PASSWORD, "OTHER": "x"}).start()
    wrong = {"topci": "a", "offsets.storage.topic": "a", "transforms": "t", "transforms.t.type": "RegexRoute", "batch.size": "${env:SECRET}"}
    for config, words in [
        (source(allowed, "a", **wrong), ["4 error(s)", "Did you mean topic?", "Java's Connect has", "RegexRouter?", "${env:SECRET}"]),
        (source(outside, "a"), ["--allow-path"]),
        (source(broker.folder / "link", "a"), ["--allow-path"]),
        (source(f"{broker.folder}/../{outside.name}", "a"), ["--allow-path"]),
        (source(allowed, "${env:SECRET}"), ["1 error(s)", "only in the settings for secrets and logins"]),
        (sink(allowed, "input-configs"), ["belongs to the workers"]),
    ]:
        status, body = worker.call("PUT", "/connectors/wrong/config", config)
        assert status == 400 and all(it in body["message"] for it in words) and PASSWORD not in body["message"], body
    assert worker.call("PUT", "/connectors/wrong/config", {"a": "x" * (1 << 20)})[0] == 413
    assert worker.call("GET", "/connectors") == (200, [])
    assert worker.call("GET", "/connectors", headers={"Host": "shop.test"})[0] == 403
    assert worker.call("POST", "/connectors", {}, headers={"Origin": "http://shop.test"})[0] == 403


def settings_that_java_ignores_are_warnings(broker: Broker) -> None:
    worker, java = Worker(broker, "--group", "ignored").start(), "org.apache.kafka.connect.file.FileStreamSourceConnector"
    config = source(broker.folder / "none.txt", "a", **{"connector.class": java, "name": "old", "batch.sise": "9", "api.token": PASSWORD})
    body = worker.call("PUT", f"/connector-plugins/{java}/config/validate", config)[1]
    warnings = {it["value"]["name"]: it["value"]["warnings"] for it in body["configs"] if "warnings" in it["value"]}
    assert body["error_count"] == 0 and set(warnings) == {"batch.sise", "api.token"} and "batch.size?" in warnings["batch.sise"][0], warnings
    assert PASSWORD not in json.dumps([body, worker.put("old", config)])
    until("the warning in the log", lambda: "batch.sise" in worker.log.read_text())
    for password, is_masked in (PASSWORD, True), ("${env:PASSWORD}", False):
        body = worker.call("PUT", "/connector-plugins/PostgresSink/config/validate", {"database.password": password})[1]
        assert ("Responses mask the secret in database.password" in json.dumps(body)) == is_masked and PASSWORD not in json.dumps(body), password
    for name in "transform", "producer.override.sasl.mechanism":
        assert worker.call("PUT", "/connectors/old/config", config | {name: "a"})[0] == 400, name


def a_binary_converter_gives_other_data_to_its_delegate(broker: Broker) -> None:
    file, binary = broker.folder / "binary.json", {"value.converter": "io.debezium.converters.BinaryDataConverter"}
    delegate = {"value.converter.delegate.converter.type": "JsonConverter", "value.converter.delegate.converter.type.schemas.enable": "false"}
    for settings, code, words in (binary, 1, "takes only bytes"), (binary | delegate, 0, r'"value":"{\"task\":0'):
        file.write_text(json.dumps({"connector.class": "Generator", "topic": "a", **settings}))
        done = command("try", file, "-n", 1)
        assert done.returncode == code and words in done.stdout, done


def loggers_change_one_worker_or_all(broker: Broker) -> None:
    one, other = (Worker(broker, "--group", "loggers").start() for _ in range(2))
    name = "org.apache.kafka.connect"
    assert one.call("PUT", "/admin/loggers/org.apache", {"level": "error"}) == (200, ["org.apache", "org.apache.kafka.clients", name])
    one.put("quiet", sink(broker.folder / "quiet.txt", "none"))
    assert other.call("GET", f"/admin/loggers/{name}") == (200, {"level": "INFO", "last_modified": None})
    assert other.call("PUT", "/admin/loggers/root?scope=cluster", {"level": "DEBUG"})[0] == 204
    until("the level on each worker", lambda: {it["level"] for it in one.call("GET", "/admin/loggers")[1].values()} == {"DEBUG"})
    one.call("DELETE", "/connectors/quiet")
    until("the log to go on", lambda: "deleted a connector" in one.log.read_text())
    assert "stored the configuration" not in one.log.read_text()
    refused = [("/root", {"level": "LOUD"}), ("/root", {}), ("/root?scope=world", {"level": "INFO"})]
    assert [one.call("PUT", f"/admin/loggers{path}", body)[0] for path, body in refused] == [404, 400, 400]
    assert one.call("GET", "/admin/loggers/none")[0] == 404


def files_and_passwords_work(broker):
    users, values, file = (broker.folder / name for name in ("users", "values.properties", "numbers.properties"))
    users.write_text(f"# Operators\nada={PASSWORD}\n")
    values.write_text("topic=numbers\n")
    file.write_text(f"connector.class=Generator\ncount=3\ntopic=${{file:{values}:topic}}\nkey.converter=StringConverter\n", encoding="utf-16")
    worker = Worker(broker, "--group", "files", "--password-file", users, file).start()
    until("three records", lambda: sorted(broker.lines("numbers", r"%k\n")) == ["0-0", "0-1", "0-2"])
    for password, wanted in [(PASSWORD, 200), ("wrong", 401)]:
        login = {"Authorization": "Basic " + base64.b64encode(f"ada:{password}".encode()).decode()}
        assert worker.call("GET", "/connectors/numbers", headers=login)[0] == wanted
    assert worker.call("GET", "/metrics")[0] == 401
    assert PASSWORD not in worker.log.read_text()
    exposed = command("run", "-b", broker.bootstrap, "--listen", "0.0.0.0:0")
    assert exposed.returncode == 2 and "--password-file" in exposed.stderr, exposed


def a_trial_shows_each_stage_and_commits_nothing(broker):
    data, file = broker.folder / "trial.txt", broker.folder / "trial.json"
    data.write_text("one\ntwo\nthree\n")
    wrap = {"transforms": "wrap", "transforms.wrap.type": "HoistField$Value", "transforms.wrap.field": "line"}
    file.write_text(json.dumps({"name": "trial", "config": source(data, "tried", **wrap)}))
    done = command("try", file, "-n", 2, "--allow-path", broker.folder, "-b", broker.bootstrap)
    assert done.returncode == 0 and '"value":{"line":"two"}' in done.stdout and "three" not in done.stdout, done
    assert "tried" not in broker.run("topic", "list")
    assert command("try", file, "-b", broker.bootstrap).returncode == 2
    broker.run("topic", "create", "shown")
    broker.run("produce", "shown", text="four\n")
    file.write_text(json.dumps(sink(broker.folder / "untouched.txt", "shown", **wrap)))
    done = command("try", file, "-n", 1, "--allow-path", broker.folder, "-b", broker.bootstrap)
    assert '"value":{"line":"four"}' in done.stdout and not (broker.folder / "untouched.txt").exists(), done


def a_sink_that_starts_at_the_end_loses_nothing_while_its_target_fails(broker: Broker) -> None:
    worker, file = Worker(broker, "--group", "latest").start(), broker.folder / "later" / "new.txt"
    worker.put("typo", sink(broker.folder / "typo.txt", "nwes"))
    broker.run("topic", "create", "news", "--partitions", 1)
    broker.run("produce", "news", text="old\n")
    worker.put("late", sink(file, "news", **{"consumer.override.auto.offset.reset": "latest"}))
    worker.wait("late", "FAILED")
    broker.run("produce", "news", text="new\n")
    file.parent.mkdir()
    worker.call("POST", "/connectors/late/restart")
    until("the new record", lambda: lines(file) == ["new"])
    until("a missing topic to be named", lambda: "nwes, which does not exist" in str(worker.tasks("typo")))


def connectors_go_on_after_a_restore(broker: Broker) -> None:
    worker, file, backup = Worker(broker, "--group", "saved").start(), broker.folder / "saved.txt", broker.folder / "backup"
    file.write_text("one\n")
    config = source(file, "saved-lines", **{"topic.creation.default.partitions": "1"})
    # The restored topic lacks the markers of transactions. Its next offset is then the version of the last change.
    for size in "3", "4", "5":
        worker.put("saved", config | {"batch.size": size})
    until("the first line", lambda: broker.lines("saved-lines") == ["one"])
    assert worker.stop() == 0
    topics = [f"--topic=saved-{it}" for it in ("configs", "offsets", "status", "placement", "lines")]
    broker.run("backup", "create", backup, *topics)
    with Broker("connect-restored") as other:
        other.run("backup", "restore", backup)
        file.write_text("one\ntwo\n")
        worker = Worker(other, "--group", "saved", "--allow-path", file).start()
        until("the second line", lambda: other.lines("saved-lines") == ["one", "two"])
        before = json.loads(other.lines("saved-configs")[-1])["version"]
        worker.put("saved", config | {"batch.size": "2"})
        assert json.loads(other.lines("saved-configs")[-1])["version"] > before


def unfit_topics_and_failed_tasks_are_found(broker: Broker) -> None:
    broker.run("topic", "create", "java-offsets", "--partitions", 25, "-c", "cleanup.policy=compact")
    refused = command("run", "-b", broker.bootstrap, "--listen", "127.0.0.1:0", "--group", "java")
    assert refused.returncode == 2 and "java-offsets must have one partition" in refused.stderr, refused
    worker = Worker(broker, "--group", "doctor").start()
    worker.put("folder", source(broker.folder, "never"))
    worker.wait("folder", "FAILED")
    broker.run("config", "set", "--topic", "doctor-offsets", "cleanup.policy=delete", "--force")
    try:
        said = "it has passed: " + broker.run("doctor", "cluster", "--connect-url", worker.address)
    except subprocess.CalledProcessError as error:
        said = error.stdout
    assert "doctor-offsets has cleanup.policy=delete" in said and "task 0 of folder has failed" in said, said


TESTS = [
    a_trial_shows_each_stage_and_commits_nothing,
    mistakes_are_refused_all_at_once,
    settings_that_java_ignores_are_warnings,
    a_binary_converter_gives_other_data_to_its_delegate,
    loggers_change_one_worker_or_all,
    files_and_passwords_work,
    *worker_secrets.TESTS,
    *rotation.TESTS,
    bad_records_fail_a_sink_or_become_dead_letters,
    a_source_has_dead_letters_and_recovers_by_itself,
    a_sink_that_starts_at_the_end_loses_nothing_while_its_target_fails,
    connectors_go_on_after_a_restore,
    unfit_topics_and_failed_tasks_are_found,
    a_killed_worker_is_replaced,
]


def main():
    results = Results("connect")
    # Both spend most of their time waiting.
    with ThreadPoolExecutor() as pool, Broker("connect-worker") as broker:
        comparison = None if sys.argv[1:] else pool.submit(rest.check, results)
        for test in [it for it in TESTS if all(word in it.__name__ for word in sys.argv[1:])]:
            name = test.__name__.replace("_", " ")
            try:
                test(broker)
                results.ok(name)
            except (AssertionError, ValueError, OSError, RuntimeError, subprocess.SubprocessError) as error:
                results.fail(name, f"line {error.__traceback__.tb_next.tb_lineno}: {error!r}")
            for worker in filter(Worker.alive, broker.workers):
                worker.kill()
        if comparison:
            comparison.result()
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
