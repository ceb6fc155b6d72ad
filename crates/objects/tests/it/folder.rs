//! A folder that is shared, or that refuses a request.

use std::fs;
use std::path::{Path, PathBuf};

use env::ObjectStore;
use env::objects::{ErrorKind, WHOLE};
use ottla_objects::Folder;

fn root(name: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()))
}

#[tokio::test]
async fn a_failed_delete_keeps_no_other_file() {
    let root = root("delete");
    let store = Folder::new(&root);
    for key in ["a", "folder/file", "z"] {
        store.put(key, "x".into()).await.unwrap();
    }
    let keys = ["a", "folder", "bad\n", "never", "z"].map(str::to_owned);
    let error = store.delete(&keys).await.unwrap_err();
    assert!(
        error
            .message
            .starts_with("2 of 5 deletes failed, such as that of \"folder\""),
        "{error}"
    );
    let left = store.list("", None).await.unwrap().objects;
    assert_eq!(
        Vec::from_iter(left.iter().map(|it| &it.key)),
        ["folder/file"]
    );
    fs::remove_dir_all(root).unwrap();
}

/// The first process of each container has the id 1.
#[tokio::test]
async fn a_put_leaves_the_unfinished_files_of_a_process_with_the_same_id() {
    let root = root("shared");
    fs::create_dir_all(&root).unwrap();
    let others = (0..200).map(|it| root.join(format!("k.{}-{it}.tmp", std::process::id())));
    others
        .clone()
        .for_each(|it| fs::write(it, "other").unwrap());
    let store = Folder::new(&root);
    store.put("k", "x".into()).await.unwrap();
    assert_eq!(store.get("k", WHOLE).await.unwrap(), "x");
    others.for_each(|it| assert_eq!(fs::read(it).unwrap(), b"other"));
    fs::remove_dir_all(root).unwrap();
}

#[tokio::test]
async fn a_put_creates_a_removed_folder_again() {
    let root = root("removed");
    let store = Folder::new(&root);
    for _ in 0..2 {
        store.put("a/b", "x".into()).await.unwrap();
        fs::remove_dir_all(&root).unwrap();
    }
}

#[tokio::test]
async fn a_link_to_a_missing_disk_is_not_a_missing_object_for_a_put() {
    let root = root("link");
    std::os::unix::fs::symlink(root.with_extension("unmounted"), &root).unwrap();
    let error = Folder::new(&root).put("a/b", "x".into()).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::OutcomeUnknown);
    assert!(error.to_string().contains("mounted"), "{error}");
    fs::remove_file(root).unwrap();
}

#[tokio::test]
async fn a_folder_that_has_gone_has_lost_no_object_and_deletes_none() {
    let root = root("gone");
    let store = Folder::new(&root);
    let kind = async || store.get("k", WHOLE).await.unwrap_err().kind;
    assert_eq!(kind().await, ErrorKind::NotFound);
    store.put("k", "x".into()).await.unwrap();
    fs::remove_dir_all(&root).unwrap();
    assert_eq!(kind().await, ErrorKind::OutcomeUnknown);
    let error = store.delete(&["k".to_owned()]).await.unwrap_err();
    assert!(error.to_string().contains("mounted"), "{error}");
}

#[tokio::test]
async fn a_listing_leaves_out_files_whose_names_are_no_keys() {
    let root = root("odd");
    let store = Folder::new(&root);
    store.put("k", "x".into()).await.unwrap();
    fs::create_dir(root.join("lost+found")).unwrap();
    for name in ["line\nbreak", "lost+found/1"] {
        fs::write(root.join(name), "x").unwrap();
    }
    let listed = store.list("", None).await.unwrap().objects;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.key)), ["k"]);
    fs::remove_dir_all(root).unwrap();
}
