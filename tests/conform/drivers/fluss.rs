//! Unpacks the driver for Apache Fluss, which then runs like anybody's.

use std::fs;
use std::path::PathBuf;

use super::java;

const FILES: [(&str, &str); 3] = [
    ("driver.sh", include_str!("fluss/driver.sh")),
    ("Driver.java", include_str!("fluss/Driver.java")),
    ("pom.xml", include_str!("fluss/pom.xml")),
];

/// Checks the JDK, and returns the driver's script.
pub fn prepare() -> Result<PathBuf, String> {
    java::find("Fluss", &(17..=21))?;
    let (folder, _lock) = java::cache("fluss")?;
    for (name, text) in FILES {
        let file = folder.join(name);
        if fs::read_to_string(&file).ok().as_deref() != Some(text) {
            fs::write(file, text).map_err(|error| java::unwritable(&folder, &error))?;
        }
    }
    Ok(folder.join(FILES[0].0))
}
