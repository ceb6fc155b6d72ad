//! One log directory of a node returns from a snapshot, and the other does not.

use std::path::{Path, PathBuf};

use env::{Disk, Env, File, OpenOptions};

use crate::absent_dirs::{rename, restart, site, wait, write};
use crate::site::Site;

fn take_snapshot(site: &mut Site, dir: &str) {
    let files = site.files().into_iter().filter_map(|path| {
        let to = Path::new("/snapshot").join(Path::new(&path).strip_prefix(dir).ok()?);
        Some((to, site.bytes_of(&path)?))
    });
    let files = Vec::from_iter(files);
    site.on_broker(|env| async move {
        for (path, bytes) in files {
            let disk = env.disk();
            disk.create_dir_all(path.parent().unwrap()).await.unwrap();
            let file = disk.open(&path, OpenOptions::CREATE).await.unwrap();
            file.write_at(0, vec![bytes]).await.unwrap();
        }
    });
}

/// The directory has lost the second record of the topic, and the right one is `/newer`.
fn restored(dir: &'static str, topic: &'static str, is_clean: bool) -> Site {
    let mut site = site(&["/more"], 1 << 20);
    take_snapshot(&mut site, dir);
    assert_eq!(write(&mut site, topic), Some(1));
    match is_clean {
        true => drop(site.stop()),
        false => wait(&mut site, 5_000),
    }
    rename(&mut site, dir, "/newer");
    rename(&mut site, "/snapshot", dir);
    restart(&mut site);
    site
}

#[test]
fn the_logs_of_an_old_directory_wait_for_the_right_one() {
    for (dir, topic, other) in [("/more", "b", "a"), ("/data", "a", "b")] {
        for is_clean in [true, false] {
            let mut site = restored(dir, topic, is_clean);
            for end in 1..3 {
                let written = (write(&mut site, topic), write(&mut site, other));
                assert_eq!(written, (None, Some(end)), "{dir}, clean: {is_clean}");
                wait(&mut site, 5_000);
                restart(&mut site);
            }
            site.stop();
            rename(&mut site, dir, "/old");
            rename(&mut site, "/newer", dir);
            restart(&mut site);
            assert_eq!(write(&mut site, topic), Some(2), "{dir}, clean: {is_clean}");
        }
    }
}

#[test]
fn a_repair_accepts_an_old_directory() {
    let mut site = restored("/more", "b", true);
    let disk = site.stop();
    let accepting = site.on_broker(|_| async move {
        storage::write::journal::accept_losses(
            &disk,
            "/more".as_ref(),
            &[PathBuf::from("/more/b-0")],
        )
        .await
    });
    accepting.unwrap();
    for end in 1..3 {
        restart(&mut site);
        assert_eq!(write(&mut site, "b"), Some(end));
    }
}
