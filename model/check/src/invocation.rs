//! How to spell `check` and `conform` in a suggested command, so that it works as printed.

use std::env;
use std::path::{Path, PathBuf};

use klog_terminal::arguments::quoted;

/// Whether this program was built with `--release`.
pub const IS_RELEASE: bool = matches!(env!("PROFILE").as_bytes(), b"release");

/// How the user runs `check` and `conform`. Suggested commands begin with these prefixes.
#[derive(Clone, Debug)]
pub struct Invocation {
    pub check: String,
    pub conform: String,
    /// The command that installs `conform`, if it is not installed yet.
    pub install_conform: Option<String>,
}

impl Invocation {
    /// Returns command prefixes that match how this process was started: by cargo, by a path, or by
    /// name.
    pub fn current() -> Self {
        // `cargo run` sets this variable to the package of the program that it starts.
        if env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == env!("CARGO_PKG_NAME")) {
            return Self::by_cargo();
        }

        let typed = PathBuf::from(env::args_os().next().unwrap_or_else(|| "check".into()));
        let check = quoted(&typed);
        let beside = typed.with_file_name("conform");
        if beside.components().count() > 1 && beside.is_file() {
            return Self { check, conform: quoted(&beside), install_conform: None };
        }

        let path = env::var_os("PATH").unwrap_or_default();
        let is_installed = env::split_paths(&path).any(|folder| folder.join("conform").is_file());
        let built_from = Path::new(env!("CARGO_MANIFEST_DIR"));
        let install_conform = (!is_installed).then(|| match checkout(built_from) {
            Some(root) => {
                format!(
                    "cargo install --locked --path {}",
                    quoted(&root.join("tests/tools/harness"))
                )
            }
            None => {
                "cargo install --locked --path tests/tools/harness    # in a checkout of kaen-log"
                    .into()
            }
        });
        Self { check, conform: "conform".into(), install_conform }
    }

    fn by_cargo() -> Self {
        let here = env::current_dir().and_then(|here| here.canonicalize()).ok();
        let root = env::var_os("CARGO_MANIFEST_DIR").and_then(|package| checkout(package.as_ref()));
        let elsewhere = root.filter(|root| root.canonicalize().ok() != here);
        let manifest = match elsewhere {
            Some(root) => format!(" --manifest-path {}", quoted(&root.join("Cargo.toml"))),
            None => String::new(),
        };

        let profile = if IS_RELEASE { " --release" } else { "" };
        let run = |program| format!("cargo run{profile}{manifest} --bin {program} --");
        Self { check: run("check"), conform: run("conform"), install_conform: None }
    }
}

/// The arguments of this process, as a shell must be given them.
pub fn arguments() -> String {
    let words: Vec<String> = env::args_os().skip(1).map(|word| quoted(Path::new(&word))).collect();
    words.join(" ")
}

/// Returns the workspace root if `package` lies in a checkout.
fn checkout(package: &Path) -> Option<PathBuf> {
    let root = package.ancestors().nth(2)?;
    root.join("tests/tools/harness/src/main.rs").is_file().then(|| root.to_owned())
}
