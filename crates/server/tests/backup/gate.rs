//! Stops a command at a chosen request, and damages answers.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;

use protocol::ApiKey;

use super::site::{Site, small};
use crate::common::{Node, Ran, TempDir};

pub const FIRST_FETCH: &[ApiKey] = &[ApiKey::LIST_GROUPS, ApiKey::FETCH];
/// After [`Gate::start_damage`], this value reaches clients with a flipped bit, as it would from Apache Kafka.
pub const DAMAGED: &str = "damaged-by-the-gate";

/// A proxy before the old node. It stops a command at a chosen request, while the cluster changes.
pub struct Gate {
    /// The APIs that have yet to be seen, in this order, and whom to tell then.
    awaited: Arc<Mutex<(Vec<ApiKey>, Sender<Sender<()>>)>>,
    stopped: Receiver<Sender<()>>,
    /// The addresses of nodes. The first one that accepts a connection gets it.
    pub behind: Arc<Mutex<Vec<String>>>,
    damages: Arc<AtomicBool>,
}

impl Gate {
    pub fn new() -> (Site, Gate) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut old = start_behind(&address, TempDir::new());
        let behind = std::mem::replace(&mut old.bootstrap, address);
        let behind = Arc::new(Mutex::new(vec![behind]));
        let (tell, stopped) = channel();
        let awaited = Arc::new(Mutex::new((Vec::new(), tell)));
        let damages = Arc::new(AtomicBool::new(false));
        let gate = Gate {
            damages: damages.clone(),
            awaited: awaited.clone(),
            stopped,
            behind: behind.clone(),
        };
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let nodes = behind.lock().unwrap().clone();
                let Some(mut node) = nodes.iter().find_map(|it| TcpStream::connect(it).ok()) else {
                    return;
                };
                let (mut answers, mut back) =
                    (node.try_clone().unwrap(), client.try_clone().unwrap());
                let damages = damages.clone();
                thread::spawn(move || {
                    while let Ok(mut answer) = read_message(&mut answers) {
                        let mut places = answer.windows(DAMAGED.len());
                        if damages.load(Ordering::SeqCst)
                            && let Some(at) = places.position(|it| it == DAMAGED.as_bytes())
                        {
                            answer[at] ^= 1;
                        }
                        let _ = back.write_all(&answer);
                    }
                    back.shutdown(Shutdown::Both)
                });
                let awaited = awaited.clone();
                thread::spawn(move || {
                    while let Ok(request) = read_message(&mut client) {
                        if request[14..].starts_with(b"gated") {
                            let (apis, tell) = &mut *awaited.lock().unwrap();
                            let is_it = |api: &mut ApiKey| request[4..6] == api.0.to_be_bytes();
                            if apis.pop_if(is_it).is_some() && apis.is_empty() {
                                let (go, wait) = channel();
                                tell.send(go).unwrap();
                                let _ = wait.recv();
                            }
                        }
                        let _ = node.write_all(&request);
                    }
                    node.shutdown(Shutdown::Both)
                });
            }
        });
        let (new, dir) = (Node::start_with(small), TempDir::new());
        (Site { old, new, dir }, gate)
    }

    pub fn start_damage(&self) {
        self.damages.store(true, Ordering::SeqCst);
    }

    /// Makes a backup, and runs `script` just before the last of these requests.
    #[track_caller]
    pub fn back_up(&self, site: &Site, apis: &[ApiKey], script: &str) -> Ran {
        self.interrupt(site, "backup create b", apis, script)
    }

    /// Runs `ottla` with these words, and `script` just before the last of these requests.
    #[track_caller]
    pub fn interrupt(&self, site: &Site, words: &str, apis: &[ApiKey], script: &str) -> Ran {
        let command = format!("ottla {words} --client-id gated");
        self.awaited.lock().unwrap().0 = apis.iter().rev().copied().collect();
        thread::scope(|scope| {
            let ran = scope.spawn(|| site.run(&site.old, &command));
            let go = self
                .stopped
                .recv_timeout(std::time::Duration::from_secs(200))
                .unwrap();
            site.on_old(script);
            drop(go);
            ran.join().unwrap()
        })
    }
}

/// Starts a node that sends its clients to the gate at `address`.
pub fn start_behind(address: &str, dir: TempDir) -> Node {
    Node::start_in(dir, |command| {
        small(command);
        command.arg(format!("-Xadvertised.listeners=PLAINTEXT://{address}"));
    })
}

/// With its size.
pub fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut message = size.to_vec();
    message.resize(4 + u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(&mut message[4..])?;
    Ok(message)
}
