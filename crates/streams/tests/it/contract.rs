//! What every backend must do while nothing fails.

use super::*;

#[tokio::test]
async fn reads_equal_those_of_a_sorted_map() {
    for kind in KINDS {
        let backend = kind.open(&kind.directory("reads")).await.unwrap();
        let mut model = Model::new();
        for number in 0..100 {
            backend.apply(&batch(number)).unwrap();
            apply(&mut model, batch(number));
            let probes = batch(number + 1_000);
            for (limit, pair) in probes.windows(2).enumerate() {
                let (space, mut keys) = (pair[0].space, [&pair[0].key, &pair[1].key]);
                let value = backend.get(space, keys[0]).unwrap();
                assert_eq!(value.as_ref(), model.get(&(space, keys[0].clone())));
                keys.sort();
                let (from, to) = (keys[0], (limit % 3 > 0).then_some(keys[1]));
                let expected = model.iter().filter(|((it, key), _)| {
                    *it == space && key >= from && to.is_none_or(|to| key < to)
                });
                let expected = expected.map(|((_, key), value)| (key.clone(), value.clone()));
                let found = backend.range(space, from, to.map(|it| &it[..]), limit);
                assert_eq!(
                    found.unwrap(),
                    Vec::from_iter(expected.take(limit)),
                    "{kind:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_copy_of_the_files_is_another_place() {
    for kind in KINDS {
        let [original, copy] = ["original", "copy"].map(|it| kind.directory(it));
        let place = async |directory: &Path| {
            let backend = kind.open(directory).await.unwrap();
            let place = backend.place().unwrap();
            backend.close().await.unwrap();
            place
        };
        let first = place(&original).await;
        let copied = std::process::Command::new("cp")
            .arg("-a")
            .args([&original, &copy])
            .status();
        assert!(copied.unwrap().success());
        assert_eq!(place(&original).await, first);
        assert_ne!(place(&copy).await, first);
    }
}

#[tokio::test]
async fn a_restart_keeps_batches_and_what_was_cleared() {
    for kind in KINDS {
        let directory = kind.directory("restart");
        let reopen = async |backend: Box<dyn Backend>| {
            backend.close().await.unwrap();
            kind.open(&directory).await.unwrap()
        };
        let backend = kind.open(&directory).await.unwrap();
        write(&*backend, 0..150).await;
        let backend = reopen(backend).await;
        assert_eq!(count_batches(&*backend), 150, "{kind:?}");

        let mut kept = contents(&*backend);
        assert!(kept.extract_if(.., |key, _| key.0 == SPACES[1]).count() > 0);
        backend.clear(SPACES[1]).unwrap();
        let backend = reopen(backend).await;
        assert!(contents(&*backend) == kept, "{kind:?}");

        backend.reset().unwrap();
        write(&*backend, 0..2).await;
        assert_eq!(count_batches(&*reopen(backend).await), 2, "{kind:?}");
    }
}

#[tokio::test]
async fn a_directory_has_one_user() {
    for kind in KINDS {
        let directory = kind.directory("lock");
        let first = kind.open(&directory).await.unwrap();
        write(&*first, 0..1).await;
        let error = kind.open(&directory).await.err().unwrap().to_string();
        assert!(error.ends_with("another process uses it"), "{error}");
        assert_eq!(count_batches(&*first), 1);
    }
}

#[test]
fn fjall_refuses_a_key_that_is_too_long() {
    let backend = Fjall::open(Kind::Fjall.directory("long")).unwrap();
    let key = Bytes::from(vec![7; backend.key_bytes_max() + 1]);
    let put = |key: Bytes| {
        let (space, value) = (SPACES[1], Some(Bytes::new()));
        backend.apply(&[Write { space, key, value }])
    };
    put(key.slice(1..)).unwrap();
    assert!(put(key.clone()).unwrap_err().to_string().contains("65531"));
    assert_eq!(backend.get(SPACES[1], &key).unwrap(), None);
    assert_eq!(backend.range(SPACES[1], &key, None, 9).unwrap().len(), 0);
    assert_eq!(
        backend.range(SPACES[1], &[], Some(&key), 9).unwrap().len(),
        1
    );
}
