"""Tests that no response, topic, file connector, other host or unverified server gets a secret."""

import json
import socket
import ssl
import struct
import threading

from support import Broker, Worker, until
from web_server import CERTIFICATES, Server

SECRET = "only-for-this-test-7f3a"


def sink(broker: Broker, url: str, **more: str) -> dict[str, str]:
    """A sink whose topic has one record."""
    if "secret-input" not in broker.run("topic", "list"):
        broker.run("topic", "create", "secret-input", "--partitions", 1)
        broker.run("produce", "secret-input", text="one\n")
    return {"connector.class": "HttpSink", "topics": "secret-input", "http.api.url": url, "value.converter": "StringConverter", **more}


def refusal(worker: Worker, config: dict[str, str], name: str = "refused", method: str = "PUT") -> str:
    status, body = worker.call(method, f"/connectors/{name}/config", config)
    assert status == 400 and SECRET not in body["message"], body
    return body["message"]


def has_sent(server: Server, path: str) -> bool:
    return any(it.path.startswith(path) and it.headers["X-Token"] == SECRET for it in server.requests)


def stored(broker: Broker, group: str, name: str) -> dict:
    """The newest record of a connector in the topic of configurations."""
    records = [it.split("\t") for it in broker.lines(f"{group}-configs", r"%k\t%v\n")]
    return [json.loads(value) for key, value in records if key == json.dumps({"connector": name}, separators=(",", ":"))][-1]


def store(broker: Broker, group: str, config: dict[str, str], **more: object) -> None:
    """Writes a connector to the topic, as a program without a key can."""
    value = {"config": config, "masks": {}, "is_source": False, "target": "RUNNING", "task_count": 1, "version": 1000, "restarts": {}}
    key = json.dumps({"connector": config["name"]}, separators=(",", ":"))
    broker.run("produce", f"{group}-configs", "--key", key, text=json.dumps(value | more))


def stored_secrets_are_encrypted(broker: Broker) -> None:
    worker = Worker(broker, "--group", "sealed").start()
    with Server() as server:
        config = sink(broker, f"{server.url}/first?sig={SECRET}", **{"headers.X-Token": SECRET, "#connection.password": SECRET})
        shown = worker.put("sealed", config)["config"]
        until("the request", lambda: has_sent(server, f"/first?sig={SECRET}"))
        assert shown["http.api.url"] == f"{server.url}/first?sig=********"
        worker.put("sealed", shown | {"tasks.max": "2"})
        worker.wait("sealed")
        assert "Send this secret again" in refusal(worker, {"http.api.url": "http://127.0.0.2/"}, "sealed", "PATCH")
        assert SECRET not in "".join([str(shown), *broker.lines("sealed-configs"), *broker.lines("sealed-status"), worker.log.read_text()])

        record = stored(broker, "sealed", "sealed")
        store(broker, "sealed", record["config"] | {"request.method": "PUT"}, masks=record["masks"], seal=record["seal"])
        assert "has changed the stored settings" in worker.wait("sealed", "FAILED")[0]["trace"]
        worker.put("sealed", config)
        assert worker.stop() == 0

        stranger = Worker(broker, "--group", "sealed", variables={"XDG_CONFIG_HOME": str(broker.folder.resolve() / "stranger")}).start()
        assert "the same --key-file" in stranger.wait("sealed", "FAILED")[0]["trace"]
        stranger.put("sealed", config)
        stranger.wait("sealed")


def a_change_of_converters_cannot_move_a_secret(broker: Broker) -> None:
    worker, url = Worker(broker, "--group", "detour").start(), "value.converter.schema.registry.url"
    login = {"value.converter": "AvroConverter", url: "http://127.0.0.1:1", "value.converter.basic.auth.user.info": f"a:{SECRET}"}
    config = {"connector.class": "Generator", "topic": "detour", **login}
    assert worker.call("POST", "/connectors", {"name": "detour", "config": config, "initial_state": "STOPPED"})[0] == 201
    for change in {"value.converter": "StringConverter"}, {url: "http://127.0.0.2:1"}:
        assert worker.call("PATCH", "/connectors/detour/config", change)[0] == 200
    assert "Send this secret again" in refusal(worker, {"value.converter": "AvroConverter"}, "detour", "PATCH")


def a_shared_key_encrypts_old_secrets_and_can_be_replaced(broker: Broker) -> None:
    key, worker = broker.folder / "shared.key", Worker(broker, "--group", "rekeyed").start()
    with Server() as server:
        store(broker, "rekeyed", sink(broker, f"{server.url}/?sig={SECRET}", name="plain", **{"headers.X-Token": SECRET}), masks={"headers.X-Token": "********"})
        until("the warning", lambda: has_sent(server, "/") and "in clear text" in worker.log.read_text())
        assert SECRET not in str([worker.call("GET", path) for path in ("/connectors/plain/config", "/connectors?expand=info")])
        seals = {None}
        for lines in ["a"], ["b", "a"]:
            assert worker.stop() == 0
            key.write_text("".join(f"{it * 32}\n" for it in lines))
            worker = Worker(broker, "--group", "rekeyed", "--key-file", key).start()
            until("a new seal", lambda: stored(broker, "rekeyed", "plain").get("seal") not in seals)
            seals.add(stored(broker, "rekeyed", "plain")["seal"])
        assert SECRET not in str(stored(broker, "rekeyed", "plain"))
        key.write_text("b" * 32)
        assert worker.call("PATCH", "/connectors/plain/config", {"request.method": "PUT"})[0] == 200
        broker.run("produce", "secret-input", text="two\n")
        until("a request with the secret", lambda: any(it.method == "PUT" and it.headers["X-Token"] == SECRET for it in server.requests))


def variables_and_files_reach_only_their_hosts(broker: Broker) -> None:
    folder = broker.folder / "keys"
    folder.mkdir()
    (folder / "token").write_text(SECRET)
    options = ["--allow-env", "FREE,BOUND@127.0.0.1", "--allow-secrets", f"{folder}@127.0.0.1"]
    worker = Worker(broker, "--group", "bound", *options, variables=dict.fromkeys(["FREE", "BOUND", "OTHER"], SECRET)).start()
    registry = {"value.converter": "AvroConverter", "value.converter.schema.registry.url": "http://127.0.0.2"}
    bucket = {"connector.class": "ObjectSink", "topics": "a", "store.location": "s3://a/b", "store.endpoint": "http://127.0.0.2"}
    with Server() as server:
        for name, placeholder in ("variable", "${env:BOUND}"), ("file", f"${{file:{folder}/token}}"):
            worker.put(name, sink(broker, f"{server.url}/{name}", **{"headers.X-Token": placeholder}))
            until(f"the secret of the {name}", lambda name=name: has_sent(server, f"/{name}"))
            for config in [
                sink(broker, "http://127.0.0.2/", **{"headers.X-Token": placeholder}),
                sink(broker, f"http://127.0.0.2/?a={placeholder}"),
                sink(broker, server.url, **registry, **{"value.converter.basic.auth.user.info": f"a:{placeholder}"}),
                bucket | {"aws.access.key.id": placeholder, "aws.secret.access.key": "a"},
            ]:
                assert "The host 127.0.0.2 may not get" in refusal(worker, config)
        for placeholder, words in ("${env:FREE}", "--allow-env FREE@HOST"), ("${env:OTHER}", "OTHER is not allowed"):
            assert words in refusal(worker, sink(broker, server.url, **{"headers.X-Token": placeholder}))


def a_file_on_the_command_line_needs_neither_a_host_nor_a_key(broker: Broker) -> None:
    file, no_folder = broker.folder / "own.json", broker.folder.resolve() / "no-folder"
    no_folder.touch()
    with Server() as server:
        file.write_text(json.dumps(sink(broker, f"{server.url}/own?sig={SECRET}", **{"headers.X-Token": "${env:FREE}"})))
        options = ["--group", "own", "--allow-env", "FREE"]
        worker = Worker(broker, *options, file, variables={"FREE": SECRET, "XDG_CONFIG_HOME": str(no_folder)}).start()
        until("the request", lambda: has_sent(server, f"/own?sig={SECRET}"))
        assert SECRET not in str(broker.lines("own-configs"))
        assert "--key-file" in refusal(worker, sink(broker, server.url, **{"headers.X-Token": SECRET}))
        assert worker.stop() == 0

        worker = Worker(broker, *options, file, variables={"FREE": SECRET}).start()
        until("a seal", lambda: "seal" in stored(broker, "own", "own"))
        assert worker.stop() == 0
        worker = Worker(broker, *options, variables={"FREE": SECRET}).start()
        assert worker.call("PATCH", "/connectors/own/config", {"request.method": "PUT"})[0] == 200
        worker.wait("own")
        assert "FREE@HOST" in refusal(worker, {"http.api.url": "http://127.0.0.2/"}, "own", "PATCH")


def no_connector_copies_a_file_with_secrets(broker: Broker) -> None:
    def source(file: object) -> dict[str, str]:
        return {"connector.class": "FileStreamSource", "file": str(file), "topic": "copied-secrets"}

    used, copied, reserved = (broker.folder / it for it in ("used", "copied", "reserved"))
    for file in used, copied:
        file.write_text(SECRET)
    (broker.folder / "way-to-used").symlink_to(used)
    worker = Worker(broker, "--group", "copies", "--allow-host", "127.0.0.1", "--allow-secrets", reserved).start()
    with Server() as server:
        worker.put("user", sink(broker, server.url, **{"headers.X-Token": f"Bearer ${{file:{used}}}"}))
        worker.call("PUT", "/connectors/user/stop")
        for file in used, broker.folder / "way-to-used":
            assert "The connector user takes a secret" in refusal(worker, source(file))
        for file in reserved, broker.folder / "config/ottla/connect.key":
            assert "is for secrets" in refusal(worker, source(file))
        worker.put("reader", source(copied))
        assert "The connector reader copies" in refusal(worker, sink(broker, server.url, **{"headers.X-Token": f"${{file:{copied}}}"}))
        assert "belongs to the worker" in refusal(worker, sink(broker, server.url, **{"headers.A": f"${{file:{broker.folder}/config/ottla/connect.key}}"}))


def a_worker_can_refuse_unsigned_connectors(broker: Broker) -> None:
    worker = Worker(broker, "--group", "signed", "--signed-only").start()
    with Server() as server:
        store(broker, "signed", sink(broker, server.url, name="foreign"))
        until("the connector", lambda: worker.tasks("foreign"))
        assert "--signed-only" in worker.wait("foreign", "FAILED")[0]["trace"] and not server.requests
        assert worker.call("PATCH", "/connectors/foreign/config", {})[0] == 200
        worker.call("POST", "/connectors/foreign/restart")
        until("the request", lambda: server.requests)


def only_a_verified_server_gets_a_plain_password(broker: Broker) -> None:
    tls, received = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    tls.load_cert_chain(CERTIFICATES / "v3.crt", CERTIFICATES / "peer.key")

    def ask_for_the_password(listener: socket.socket) -> None:
        with listener.accept()[0] as plain:
            plain.recv(8)
            plain.sendall(b"S")
            with tls.wrap_socket(plain, server_side=True) as client:
                client.recv(4096)
                client.sendall(b"R" + struct.pack("!ii", 8, 3))
                received.append(client.recv(4096))

    worker = Worker(broker, "--group", "plain", "--allow-secrets", CERTIFICATES).start()
    for more, gets_it in ({}, False), ({"sslmode": "require"}, False), ({"sslrootcert": CERTIFICATES / "ca.crt"}, True):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            thread = threading.Thread(target=ask_for_the_password, args=[listener], daemon=True)
            thread.start()
            login = {"hostname": "127.0.0.1", "port": listener.getsockname()[1], "dbname": "a", "user": "a", "password": SECRET} | more
            config = {"name": "plain", "topics": "a"} | {f"database.{name}": str(value) for name, value in login.items()}
            body = worker.call("PUT", "/connector-plugins/PostgresSink/config/validate", config)[1]
            thread.join(5)
        assert (SECRET.encode() in received.pop()) == gets_it and ("only a verified server" in str(body)) != gets_it, more


TESTS = [
    stored_secrets_are_encrypted,
    a_change_of_converters_cannot_move_a_secret,
    a_shared_key_encrypts_old_secrets_and_can_be_replaced,
    variables_and_files_reach_only_their_hosts,
    a_file_on_the_command_line_needs_neither_a_host_nor_a_key,
    no_connector_copies_a_file_with_secrets,
    a_worker_can_refuse_unsigned_connectors,
    only_a_verified_server_gets_a_plain_password,
]
