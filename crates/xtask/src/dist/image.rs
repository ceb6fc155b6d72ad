//! The container image: an OCI layout in a tar file. Its only layer has the programs, their
//! licences, and the paths that Compose files for Kafka's images use. A dynamically linked program also gets the libraries of this machine that it loads.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{STAGED, Stage, VERSION};

/// The chart has this id, too.
const USER: u32 = 65532;
/// Compose files for Confluent's and Bitnami's images mount their volumes on the last two. A new volume gets their owner.
const DATA: &str = "./var/lib/ottla ./var/lib/ottla-marks ./var/lib/kafka ./bitnami";
/// Health checks call Kafka's scripts in `PATH`, or in these folders of Apache's and Bitnami's images.
const KAFKA_HOMES: [&str; 2] = ["opt/kafka", "opt/bitnami/kafka"];

pub(super) fn pack(stage: &Stage) -> Result<String> {
    let tag = format!("localhost/ottla:{VERSION}");
    let layer = layer(stage)?;
    let config = json!({
        "architecture": stage.architecture.name,
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Env": ["PATH=/usr/bin", "OTTLA_IMAGE_ROOT=/"],
            "Entrypoint": ["/usr/bin/ottla"],
            "Cmd": ["serve"],
            "WorkingDir": "/var/lib/ottla",
            "Volumes": { "/var/lib/ottla": {} },
            "ExposedPorts": { "9092/tcp": {} },
        },
        "rootfs": { "type": "layers", "diff_ids": [layer.descriptor["digest"]] },
    });
    stage.write("config", &config.to_string())?;
    let config = Blob::store(stage, "config", "v1+json")?;
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config.descriptor,
        "layers": [layer.descriptor],
    });
    stage.write("manifest", &manifest.to_string())?;
    let mut manifest = Blob::store(stage, "manifest", "v1+json")?.descriptor;
    manifest["annotations"] = json!({
        "io.containerd.image.name": tag,
        "org.opencontainers.image.ref.name": VERSION,
    });
    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    stage.write("index.json", &index.to_string())?;
    stage.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    // Docker without containerd's image store reads this file in place of the index.
    let docker = json!([{ "Config": config.path, "RepoTags": [tag], "Layers": [layer.path] }]);
    stage.write("manifest.json", &docker.to_string())?;
    let name = format!("ottla-{VERSION}-image-{}.tar", stage.architecture.name);
    stage.tar(
        0,
        &format!("-cf {name} oci-layout index.json manifest.json blobs"),
    )?;
    Ok(name)
}

fn layer(stage: &Stage) -> Result<Blob> {
    stage.run("mkdir -p image/var/lib volume/tmp volume/var/lib/ottla-marks")?;
    stage
        .run("mkdir -p volume/var/lib/ottla volume/var/lib/kafka/data volume/bitnami/kafka/data")?;
    let files = "usr/bin usr/share/doc/ottla -maxdepth 1 -type f ! -name README.md";
    stage.run(&format!("find {files} -exec cp --parents -t image {{}} +"))?;
    if !stage.is_static()? {
        let words = stage.run(&format!("ldd {STAGED}"))?;
        for library in words.split_whitespace().filter(|it| it.starts_with('/')) {
            stage.copy(Path::new(library), &format!("image{library}"))?;
        }
    }
    link_scripts(stage)?;
    stage.tar(0, "-cf layer -C image .")?;
    stage.tar(0, "--mode=1777 -rf layer -C volume ./tmp")?;
    stage.tar(USER, &format!("-rf layer -C volume {DATA}"))?;
    Blob::store(stage, "layer", "v1.tar")
}

fn link_scripts(stage: &Stage) -> Result<()> {
    // These links lead to the program in the stage.
    stage.ottla("compat install scripts")?;
    for name in stage.run("ls scripts")?.lines() {
        stage.run(&format!("ln -s ottla image/usr/bin/{name}"))?;
    }
    for home in KAFKA_HOMES {
        stage.run(&format!("mkdir -p image/{home}"))?;
        stage.run(&format!("ln -s /usr/bin image/{home}/bin"))?;
    }
    Ok(())
}

struct Blob {
    path: String,
    descriptor: Value,
}

impl Blob {
    /// Moves the file with the name `kind` to the path of its digest.
    fn store(stage: &Stage, kind: &str, format: &str) -> Result<Blob> {
        let line = stage.run(&format!("sha256sum {kind}"))?;
        let (sum, _) = line.split_once(' ').context("sha256sum printed no sum")?;
        let (file, path) = (stage.dir.join(kind), format!("blobs/sha256/{sum}"));
        let descriptor = json!({
            "mediaType": format!("application/vnd.oci.image.{kind}.{format}"),
            "digest": format!("sha256:{sum}"),
            "size": file.metadata()?.len(),
        });
        fs::rename(file, stage.create_parent(&path)?)?;
        Ok(Blob { path, descriptor })
    }
}
