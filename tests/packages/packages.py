#!/usr/bin/env python3
"""Runs what `cargo xtask dist` makes, without root, a container engine or systemd. --sample leaves out the chart and the training."""

import hashlib
import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / name) for name in ("clients", "security")]
from chart import chart  # noqa: E402
from compose import compose_one_node, compose_three_nodes  # noqa: E402
from connect import service  # noqa: E402
from images import apache, bitnami  # noqa: E402
from process import STRICT, Node, read_back  # noqa: E402
from run import Missing  # noqa: E402
from sandbox import Site  # noqa: E402
from support.broker import ROOT, WORK, Results, binary  # noqa: E402

OUT = WORK / "packages"


def archive(site):
    site.run("(cd out; sha256sum -c SHA256SUMS); mkdir usr; tar -xf out/*.tar.gz -C usr --strip-components=1")
    site.run("usr/bin/ottla --version", site.run("ottla --version"))
    site.run("usr/bin/ottla-connect --version", site.run("ottla --version").split()[1])
    site.run("zcat usr/share/man/man1/ottla-serve.1.gz", "Run a node")
    site.run("cat usr/share/doc/ottla/NOTICE.crates", "Tokio Contributors")
    site.run(f"diff -r usr/share/ottla/monitoring {ROOT}/crates/server/dist/monitoring")
    site.run("source usr/share/bash-completion/completions/ottla; complete -p ottla")
    pages(site.folder / "usr")


def training(site):
    """CI does not build with a profile, but the loads for that must keep working."""
    # `timeout` kills the nodes, too.
    command = ["timeout", "--signal=KILL", "600", ROOT / "tests/bench/train.sh", binary(), site.folder / "training", "200ms"]
    subprocess.run(command, stdin=subprocess.DEVNULL, check=True)


def package(site):
    site.run("dpkg-deb --raw-extract out/*.deb root; for script in root/DEBIAN/p*; do sh -n $script; done")
    unit = dict(re.findall(r"^(\w+)=(.*)", site.read("root/lib/systemd/system/ottla.service"), re.M))
    pages(site.folder / "root/usr")
    site.run("ls root" + unit["Documentation"].split("file:")[1])
    command = re.sub(r"(^| )/", r"\1root/", unit["ExecStart"])
    file = "root" + site.read("root/DEBIAN/conffiles").split()[0]
    site.run(f"stat -c %a {file}", "640")
    settings = site.read(file).replace("=/", "=root/")
    site.write(file, settings)
    marks, (data, place) = unit["Environment"].replace("=/", "=root/"), unit["StateDirectory"].split()
    serve(site, command.split(), dict([marks.split("=")]), meanwhile=lambda: service(site))
    site.run(f"ls root/var/lib/{data}/data/meta.properties root/var/lib/{place}/*")
    site.write(file, settings.replace("localhost", "0.0.0.0"))
    site.run(command, STRICT, int(unit["RestartPreventExitStatus"]))


def image(site):
    def blob(descriptor):
        path = "blobs/" + descriptor["digest"].replace(":", "/")
        data = (site.folder / path).read_bytes()
        assert path.endswith(hashlib.sha256(data).hexdigest()) and len(data) == descriptor["size"], descriptor
        return path

    site.run("tar -xf out/*-image-*.tar")
    manifest = json.loads(site.read(blob(json.loads(site.read("index.json"))["manifests"][0])))
    config = json.loads(site.read(blob(manifest["config"])))["config"]
    [layer] = map(blob, manifest["layers"])
    for folder in config["WorkingDir"], "/var/lib/ottla-marks", "/var/lib/kafka/data", "/bitnami/kafka/data":
        site.run(f"tar -tvf {layer} .{folder}", config["User"].replace(":", "/"))
    site.run(f"tar -tvf {layer} ./tmp", "drwxrwxrwt")
    site.run(f"tar -tvf {layer} ./opt/kafka/bin", "-> /usr/bin")
    site.run(f"tar -tvf {layer} ./usr/bin/kafka-topics.sh", "-> ottla")
    assert "OTTLA_IMAGE_ROOT=/" in config["Env"]
    site.run(f"mkdir root; tar --no-same-owner -xf {layer} -C root")
    root = site.folder / "root"
    assert (root / "usr/share/doc/ottla/copyright").exists() and not list(root.rglob("*.md")), "the image has licences and no docs"
    assert (root / "usr/bin/ottla-connect").exists()
    program, *args = config["Entrypoint"] + config["Cmd"]
    if loader := list(root.glob("lib*/ld-linux*")):
        loader += ["--library-path", ":".join({str(file.parent) for file in root.rglob("lib*.so*")})]
        loaded = subprocess.check_output([*loader, "--list", f"{root}{program}"], text=True, env={})
        assert loaded.count("=> ") == loaded.count(f"=> {root}"), f"the image lacks a library: {loaded}"
    else:
        assert "(NEEDED)" not in site.run(f"readelf --dynamic root{program}"), "the image lacks its libraries"
        files = {file.name for file in root.rglob("*") if file.is_file() and not file.is_symlink()}
        assert files == {"ottla", "ottla-connect", "copyright", "NOTICE", "NOTICE.crates", "NOTICE.glibc", "LGPL-2.1"}, files
    bare = shlex.join([*map(str, loader), f"{root}{program}", *args])
    site.run(bare, "no setting asks for that", 2, env={"OTTLA_IMAGE_ROOT": str(root)})
    env = {"KAFKA_LISTENERS": site.ports("PLAINTEXT://localhost:9092")}
    serve(site, [*loader, f"{root}{program}", *args], env, f"root{config['WorkingDir']}")
    [volume] = config["Volumes"]
    site.run(f"ls root{volume}/data/meta.properties")


def pages(usr):
    """The pages that the program and the alerts name are there, and all links lead to packed files."""
    doc = usr / "share/doc/ottla"
    for file in "bin/ottla", "share/ottla/monitoring/alerts.yaml":
        named = set(re.findall(rb"docs/(?:operating|using|reference)/[\w-]+\.md", (usr / file).read_bytes()))
        missing = [name for name in named if not (doc / name.decode()).exists()]
        assert named and not missing, f"{file} names {missing or 'no page'}"
    for page in doc.rglob("*.md"):
        for link in re.findall(r"\]\((?!\w+://)([^)#]+)", page.read_text()):
            assert (page.parent / link).exists(), f"{page}: ({link}) leads nowhere"
    assert "](../crates/server/dist/compose/one-node/compose.yaml)" in (doc / "docs/install.md").read_text()
    assert "(`sim/launchers/ottla_cluster.py` in the sources)" in (doc / "docs/using/testing.md").read_text()


def serve(site, command, env, folder=".", meanwhile=lambda: None):
    with Node(site, 1, command, env, folder) as node:
        node.until("the node is ready", lambda: "ready:" in site.logs())
        read_back(site, {"OTTLA_BOOTSTRAP": site.ports("localhost:9092")})
        meanwhile()
        node.stop()


def main():
    results = Results("packages")
    if not all(map(shutil.which, ["cargo", "dpkg-deb", "strip", "readelf"])):
        results.skip("all", "needs cargo, dpkg-deb and binutils")
        return results.close()
    shutil.rmtree(OUT, ignore_errors=True)
    subprocess.run(["cargo", "xtask", "dist", "--binary", binary(), "--out", OUT], cwd=ROOT, check=True)
    slow = [] if "--sample" in sys.argv else [chart, training]
    for test in archive, package, image, compose_one_node, compose_three_nodes, apache, bitnami, *slow:
        try:
            with Site(test.__name__) as site:
                (site.folder / "out").symlink_to(OUT)
                test(site)
            shutil.rmtree(site.folder)
            results.ok(test.__name__)
        except Missing as reason:
            results.skip(test.__name__, str(reason))
        except (AssertionError, subprocess.SubprocessError) as error:
            results.fail(test.__name__, str(error))
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
