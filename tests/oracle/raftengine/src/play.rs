//! An engine that meets a fault: it works in the directory itself, and ends as TiKV does, without closing its files.

use std::fs::OpenOptions;
use std::io::{BufRead, Write};
use std::panic::set_hook;
use std::path::Path;
use std::process::exit;

use crate::{Fail, Session};

pub fn run(dir: &Path, progress: &Path, options: &[&str]) -> Result<(), Fail> {
    set_hook(Box::new(|panic| die(&panic.to_string())));
    let mut progress = OpenOptions::new()
        .create(true)
        .append(true)
        .open(progress)?;
    let mut s = Session::open(dir, options)?;
    for line in std::io::stdin().lock().lines() {
        match line?.as_str() {
            "done" => progress.write_all(b".")?,
            "purge" => drop(s.command("purge")), // TiKV only logs a failed purge
            line => s.command(line).unwrap_or_else(|e| die(&e.to_string())),
        }
    }
    exit(0)
}

fn die(why: &str) -> ! {
    eprintln!("{why}");
    exit(1)
}
