//! The container image: an OCI layout in a tar file. Its only layer has the program and its
//! licences. A dynamically linked program also gets the libraries of this machine that it loads.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{Stage, VERSION};

/// The chart has this id, too.
const USER: u32 = 65532;

pub(super) fn pack(stage: &Stage) -> Result<String> {
    let tag = format!("localhost/ottla:{VERSION}");
    let layer = layer(stage)?;
    let config = json!({
        "architecture": stage.architecture.name,
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Env": ["PATH=/usr/bin"],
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
    stage.run("mkdir -p image/var/lib volume/var/lib/ottla")?;
    let files = "usr/bin usr/share/doc/ottla -maxdepth 1 -type f ! -name README.md";
    stage.run(&format!("find {files} -exec cp --parents -t image {{}} +"))?;
    if !stage.is_static()? {
        let words = stage.run("ldd usr/bin/ottla")?;
        for library in words.split_whitespace().filter(|it| it.starts_with('/')) {
            stage.copy(Path::new(library), &format!("image{library}"))?;
        }
    }
    stage.tar(0, "-cf layer -C image .")?;
    stage.tar(USER, "-rf layer -C volume ./var/lib/ottla")?;
    Blob::store(stage, "layer", "v1.tar")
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
