#!/usr/bin/env python3
"""Writes seeds/ from the golden files of crates/protocol and crates/records, and from a bucket in tests/compat."""

import pathlib
import re
import shutil
import tarfile

HERE = pathlib.Path(__file__).parent
CRATES = HERE.parent / "crates"
SEEDS = HERE / "seeds"


def put(target, name, data):
    folder = SEEDS / target
    folder.mkdir(parents=True, exist_ok=True)
    (folder / re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-")).write_bytes(data)


def annotated_hex(path):
    return bytes.fromhex("".join(line.split("#")[0] for line in path.read_text().splitlines()))


def apis():
    table = (CRATES / "protocol/src/generated/api_table.rs").read_text()
    number = {m[1]: int(m[2]) for m in re.finditer(r"const (\w+): ApiKey = ApiKey\((\d+)\)", table)}
    info = re.compile(
        r"key: ApiKey::(\w+),\s+name: \"(\w+)\",\s+versions: \((\d+), (\d+)\),\s+"
        r"latest_version_unstable: (\w+),\s+flexible_from: (\w+|i16::MAX),"
    )
    for m in info.finditer(table):
        flexible = 1 << 15 if m[6] == "i16::MAX" else int(m[6])
        yield m[2], number[m[1]], int(m[3]), int(m[4]), flexible


def protocol():
    golden = {}
    for path in sorted((CRATES / "protocol/tests/golden").glob("*.hex")):
        for line in path.read_text().splitlines():
            if line and not line.startswith("#"):
                name, version, *data = line.split()
                golden.setdefault((name, int(version)), bytes.fromhex("".join(data)))
    for name, key, first, last, flexible in apis():
        for kind in ("Request", "Response"):
            for version in sorted({first, last}):
                body = golden.get((name + kind, version))
                if body is None:
                    continue
                selector = bytes([key, version - first])
                put(f"{kind.lower()}_decoders", f"{name}-{version}", selector + body)
                if kind == "Request" and version == last:
                    header = key.to_bytes(2) + version.to_bytes(2) + (7).to_bytes(4) + b"\0\1c"
                    put("frame", f"{name}-{version}", header + b"\0" * (version >= flexible) + body)


def records():
    codec = {"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
    golden = CRATES / "records/tests/golden"
    for path in sorted(golden.glob("*.hex")):
        if path.stem.startswith("value") or path.stat().st_size > 6000:
            continue
        batch = annotated_hex(path)
        put("batches", path.stem, b"\1\x20\5" + batch)
        name = path.stem.split("-")[-1]
        if name in codec:
            put("codecs", path.stem, bytes([codec[name]]) + batch[61:])
    for line in (golden / "kafka-verdicts.txt").read_text().splitlines():
        if line.startswith("#"):
            continue
        name, topic, _, _, sent, *_ = line.split(" | ")
        flags = {"compact": 0x30, "lat": 0x24, "before": 0x28}.get(topic, 0x20)
        target = {"zstd": 4, "none": 0}.get(topic, 5)
        put("batches", "verdict-" + name, bytes([0, flags, target]) + bytes.fromhex(sent))


def recovery():
    at = (300).to_bytes(2)
    edits = {
        "untouched": b"",
        "bit": bytes([0, 1]) + at + b"\1\xff",
        "cut": bytes([1, 1]) + at + b"\0",
        "garbage": bytes([2, 1]) + at + b"\x10" + b"garbage at end !",
        "removed": bytes([3, 0]) + at + b"\0",
        "zeros": bytes([5, 2]) + at + b"\1\0",
    }
    for how in (0x03, 0x07, 0x0F, 0x13):
        for name, edit in edits.items():
            put("recovery", f"{how:02x}-{name}", bytes([how]) + edit)


def login():
    for number, (name, messages) in enumerate([("plain", 1), ("scram-256", 2), ("scram-512", 2), ("oauthbearer", 1)]):
        steps = bytes([0, 4 + number, 10] + [1, number, 10] * messages)
        put("login", name, steps + b"\4\xff\n" + steps)
    put("login", "frames", b"\3.\0\x11\0\1\0\0\0\1\0\0\0\5PLAIN\n\3.\0\x24\0\1\0\0\0\2\0\0\0\0\0\x08\0ann\0ann")
    put("plain", "right", b"ann\0ann\0ann")
    put("scram", "sha-256", b"\0n,,n=ann,r=A\nc=biws,r=$")
    put("scram", "sha-512", b"\3y,a=b=2C=3Dn,n=b=2C=3Dn,r=A,x=y\nc=eSxhPWI9MkM9M0RuLA==,r=A$,x=y")
    put("scram", "token", b"\4n,,n=token,r=A,tokenauth=true\nc=biws,r=$")
    put("scram", "unsigned", b"\x08n,,n=ann,r=A\nc=biws,r=$,p=" + b"A" * 43 + b"=")
    put("scram", "challenge", b"\0r=AB,s=c2FsdA==,i=4096\n")
    claims = '{"iss":"idp","aud":["a","ottla"],"sub":"ann","exp":2000,"nbf":1e3}'
    for algorithm, key in ("EdDSA", "k"), ("RS256", "r"), ("ES256", "e"):
        header = f'{{"alg":"{algorithm}","kid":"{key}","crit":null}}'
        put("oauthbearer", algorithm, f"\0n,a=ann,\1auth=Bearer $\1a=b\1\1\n{header}\n{claims}".encode())


def schemas() -> None:
    """A writer's schema, a reader's schema and a payload, with the separator of src/schemas.rs."""
    avro = b'{"type":"record","name":"A","fields":[{"name":"a","type":["null","A",%b],"default":null}]}'
    decimal = b'{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}'
    proto = b'import "google/protobuf/any.proto"; message A { map<int32, A> a = 1; oneof o { %b b = 2; } }'
    json = b'{"properties":{"a":{"items":{"$ref":"#"}}},"anyOf":[{"required":["a"]},{"minimum":%b}]}'
    for target, name, *parts in [
        ("avro", "time", avro % b'{"type":"long","logicalType":"timestamp-millis"}', avro % b'"double"', b"\2\4\2"),
        ("avro", "decimal", avro % decimal, avro % b'{"type":"map","values":"string"}', b'{"a":{"a":1.25}}'),
        ("protobuf", "text", proto % b"google.protobuf.Any", proto % b"A", b"\0\x12\4\n\2/A"),
        ("protobuf", "descriptor", b'\0"\x0e\n\1A\x12\t\n\1b\x18\2 \1(\5', proto % b"int64", b'{"b":1}'),
        ("json", "recursive", json % b"1", json % b"2", b'{"a":[1.5]}'),
    ]:
        put(f"schema_{target}", name, b"\n--\n".join(parts))


def pgoutput() -> None:
    put("pgoutput", "begin", b"B" + bytes(20))
    put("pgoutput", "relation", b"R\0\0\0\1public\0t\0d\0\1\1id\0\0\0\0\x17\xff\xff\xff\xff")
    put("pgoutput", "update", b"U\0\0\0\1K\0\2t\0\0\0\x011nN\0\2t\0\0\0\x012u")
    put("pgoutput", "truncate", b"T\0\0\0\1\0\0\0\0\1")


def json_converter() -> None:
    fields = (
        '{"type":"int8","default":1,"field":"a"},{"type":"array","items":{"type":"float"},"field":"b"},'
        '{"type":"map","keys":{"type":"boolean"},"values":{"type":"string","optional":true},"field":"c"},'
        '{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"d"}'
    )
    payload = '{"a":null,"b":[1.5e-9,"NaN"],"c":[[true,"\\ud83d\\ude00\\n"]],"d":"AQ=="}'
    put("json_converter", "plain", payload.encode())
    put("json_converter", "envelope", f'{{"schema":{{"type":"struct","fields":[{fields}]}},"payload":{payload}}}'.encode())


def bucket() -> None:
    """The smallest object of each kind, and a pointer with the block that it names."""
    with tarfile.open(HERE.parent / "tests/compat/data/objects-1/one-killed.tar.gz") as archive:
        files = {it.name: file.read() for it in archive if (file := archive.extractfile(it))}

    def smallest(suffix: str) -> bytes:
        return min((data for name, data in files.items() if data and name.endswith(suffix) and name.startswith("bucket/")), key=len)

    chunk = smallest(".chunk")
    footer = len(chunk) - 4 - int.from_bytes(chunk[-4:])
    for name, data in ("block", chunk[:footer]), ("footer", chunk[footer:-4]), ("manifest", smallest(".manifest")):
        put("bucket_indexes", name, data)
    for kind in "snapshot", "offsets":
        put("bucket_snapshots", kind, smallest(f".{kind}")[:-4])
    [pointer] = [data[:119] for name, data in files.items() if re.fullmatch(r"node-1/unmerged-0/0+\.log", name)]
    [shared] = [data for name, data in files.items() if f"-{pointer[95:103].hex()}." in name]
    start, size = int.from_bytes(pointer[103:107]), int.from_bytes(pointer[107:111])
    put("pointers", "pointer", pointer + shared[start : start + size])


if SEEDS.exists():
    shutil.rmtree(SEEDS)
protocol()
records()
recovery()
login()
schemas()
pgoutput()
json_converter()
bucket()
