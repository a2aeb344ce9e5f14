//! `cargo planted ARGUMENTS`: runs Cargo in a copy of the checkout that has all mutants.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{env, io};

use klog_mutants::{NAMES, table, weave::weave};

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode, Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).ok_or("no checkout")?;
    let target = root.join("target/planted");
    let copy = target.join("sources");
    copy_checkout(root, &copy)?;
    plant(&copy)?;

    // Some build scripts would run again because of the variables that describe this package.
    let is_inherited = |name: &str| {
        !name.starts_with("CARGO_PKG_") && !name.starts_with("CARGO_MANIFEST_") && name != "OUT_DIR"
    };
    let mut cargo = Command::new(env!("CARGO"));
    let inherited = env::vars_os().filter(|(name, _)| is_inherited(&name.to_string_lossy()));
    cargo.env_clear().envs(inherited);
    cargo.args(env::args_os().skip(1)).current_dir(copy).env("CARGO_TARGET_DIR", target);
    Ok(if cargo.status()?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The copies keep the times of their files and folders, so that Cargo builds only what is new.
fn copy_checkout(root: &Path, copy: &Path) -> Result<(), Box<dyn Error>> {
    if copy.exists() {
        fs::remove_dir_all(copy)?;
    }
    let mut git = Command::new("git");
    let listed = git.current_dir(root).args(["ls-files", "-z", "-co", "--exclude-standard"]);
    let names = String::from_utf8(listed.output()?.stdout)?;

    for name in names.split_terminator('\0') {
        let (from, to) = (root.join(name), copy.join(name));
        fs::create_dir_all(to.parent().ok_or("no folder")?)?;
        if from.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if from.exists() {
            fs::copy(&from, &to)?;
            File::open(to)?.set_modified(from.metadata()?.modified()?)?;
        }
    }

    let folders = names.split_terminator('\0').flat_map(|name| Path::new(name).ancestors().skip(1));
    for folder in folders.collect::<BTreeSet<_>>() {
        if let Ok(original) = root.join(folder).metadata() {
            File::open(copy.join(folder))?.set_modified(original.modified()?)?;
        }
    }
    Ok(())
}

fn plant(copy: &Path) -> Result<(), Box<dyn Error>> {
    let changes = table::all();
    let mut files: Vec<_> = changes.iter().map(|change| change.file).collect();
    files.sort_unstable();
    files.dedup();
    for file in &files {
        let text =
            fs::read_to_string(copy.join(file)).map_err(|error| format!("{file}: {error}"))?;
        rewrite(&copy.join(file), &weave(file, &text, &changes, &NAMES)?)?;
    }

    // Each of those packages needs the switches. It is thus built again if the table changes.
    let mut packages: Vec<_> = files.iter().filter_map(|file| file.split("/src/").next()).collect();
    packages.sort_unstable();
    packages.dedup();
    for package in packages {
        let manifest = copy.join(package).join("Cargo.toml");
        let root = "../".repeat(package.split('/').count());
        let with_switches =
            format!("\n[dependencies]\nklog-mutants.path = '{root}tests/mutants'\n");
        let text = fs::read_to_string(&manifest)?.replace("\n[dependencies]\n", &with_switches);
        rewrite(
            &manifest,
            &text.replace("[lints]\nworkspace = true", "[lints.rust]\nwarnings = 'allow'"),
        )?;
    }
    Ok(())
}

fn rewrite(path: &Path, text: &str) -> io::Result<()> {
    let modified = path.metadata()?.modified()?;
    fs::write(path, text)?;
    File::open(path)?.set_modified(modified)
}
