"""Takes access away on the three nodes of the guide, and asks their other ports what a stranger can."""

import base64
import contextlib
import http.client
import json
import os
import re
import signal

from sandbox import GUIDE, LIMIT, Site, until

NODES = 1, 2, 3
TOKEN = "the-token-of-prometheus"
NAMES = "merger|layoffs|alice"


def access(site: Site) -> None:
    site.run(GUIDE[0] + GUIDE[1])
    for n in NODES:
        more = f"ottla.http.listener=127.0.0.1:909{n + 3}", f"ottla.schemas.listener=127.0.0.1:909{n + 6}", f"ottla.metrics.token={TOKEN}"
        # The first step of a change of the nodes' password.
        settings = site.read(f"node-{n}.properties").replace("User:node", "User:node;User:node2")
        site.write(f"node-{n}.properties", settings, *more, "offsets.topic.num.partitions=3")
        site.run(f"ottla format --config node-{n}.properties --cluster-id trio --user admin --password-file admin.password")
    pids = dict(zip(NODES, site.serve(*NODES), strict=True))
    site.eventually(GUIDE[3])
    site.env |= {"OTTLA_BOOTSTRAP": site.ports("localhost:9091,localhost:9092"), "OTTLA_COMMAND_CONFIG": "admin.properties"}
    site.run("echo of-alice > alice.password; ottla user create alice --password-file alice.password")
    site.run("ottla acl create alice read topic:merger group:layoffs; ottla topic create merger -p 3")
    site.run(f"{GUIDE[3]} login alice; echo before | ottla produce merger")
    site.eventually("ottla consume merger -g layoffs --from-beginning -n 1 --command-config alice.properties", "before")
    a_stranger_gets_no_name(site)
    a_deleted_user_gets_nothing(site)
    the_nodes_get_another_password(site, pids)
    site.run("echo new | ottla user passwd admin --password-file -")
    site.eventually("ottla topic list", "cannot log in", 5)


def ask(site: Site, digit: int, path: str, headers: dict[str, str], body: dict | None = None) -> tuple[int, str, str]:
    """The status, the body and the cookie."""
    with contextlib.closing(http.client.HTTPConnection(site.ports(f"127.0.0.1:909{digit}"), timeout=LIMIT)) as connection:
        connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, {"X-Ottla-Token": "none"} | headers)
        response = connection.getresponse()
        return response.status, response.read().decode(), response.getheader("Set-Cookie", "").split(";")[0]


def a_stranger_gets_no_name(site: Site) -> None:
    def all_metrics() -> str:
        return "".join(ask(site, n + 3, "/metrics", {"Authorization": f"Bearer {TOKEN}"})[1] for n in NODES)

    until("the token gets the names", lambda: set(re.findall(NAMES, all_metrics())) >= {"merger", "layoffs"})
    probes = "/livez", "/startupz", "/readyz", "/healthz/cluster"
    for n in NODES:
        pages = [(n + 3, it) for it in ("/metrics", "/api/v1/session", "/api/v1/topics", "/api/v1/overview", *probes)]
        for digit, path in [*pages, (n + 6, "/subjects")]:
            assert not re.search(NAMES, ask(site, digit, path, {})[1]), f"{path} of node {n} has a name"
    site.run(f"ottla doctor bundle b.tgz --config node-1.properties --metrics 127.0.0.1:9094; ! tar -xzOf b.tgz | grep {TOKEN}")
    site.run("tar -xzOf b.tgz --wildcards '*/metrics-1.txt'", "ottla_scrape_names_hidden 0")


def a_deleted_user_gets_nothing(site: Site) -> None:
    basic = {"Authorization": "Basic " + base64.b64encode(b"alice:of-alice").decode()}
    sessions = []
    for n in NODES:
        status, body, cookie = ask(site, n + 3, "/api/v1/login", {}, {"user": "alice", "password": "of-alice"})
        assert status == 200, body
        sessions += [(n + 3, "/api/v1/topics", {"Cookie": cookie, "X-Ottla-Token": json.loads(body)["token"]}), (n + 6, "/subjects", basic)]

    def statuses() -> set[int]:
        return {ask(site, *it)[0] for it in sessions}

    until("alice is logged in", lambda: statuses() == {200})
    site.run("touch read; (ottla consume merger --from-beginning --command-config alice.properties || echo ended) &> read &")
    until("alice reads", lambda: "before" in site.read("read"))
    # With her ACLs, only the end of her sessions can stop her.
    site.run("ottla user delete alice --keep-acls --yes")
    until("her logins have ended", lambda: statuses() == {401})
    site.run("for it in 0 1 2; do echo too-late | ottla produce merger -p $it; done")
    until("her consumer has ended", lambda: "ended" in site.read("read"))
    assert "too-late" not in site.read("read")
    assert 'reason="revoked"' in site.logs()


def the_nodes_get_another_password(site: Site, pids: dict[int, int]) -> None:
    def works() -> None:
        site.eventually("ottla cluster health --wait 60s")
        site.run("for it in 0 1 2; do echo more | ottla produce merger -p $it --timeout 60s; done")

    site.run("ottla user create node; ottla user passwd node --password-file node.password")
    site.run("echo of-node2 | ottla user create node2 --password-file -")
    works()
    for n in NODES:
        site.run(f"""sed -i 's/username=.*/username="node2" password="of-node2";/' node-{n}.properties""")
        os.kill(pids[n], signal.SIGTERM)
        until(f"node {n} has stopped", lambda pid=pids[n]: site.attempt(f"ps -o stat= -p {pid} | grep -v Z")[0] != 0)
        site.run(f"ottla serve --config node-{n}.properties &>> node-{n}.log &")
        until(f"node {n} is ready", lambda log=f"node-{n}.log": site.read(log).count("ready:") == 2)
        works()
    site.run("ottla user delete node --yes; ottla user delete node2 --yes")
    works()
