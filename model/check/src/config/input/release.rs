//! Finds the release of Kafka in the version of an image or a distribution.

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split(['.', '-']).map(|part| part.parse().ok());
    parts.next()?.zip(parts.next()?)
}

pub fn of_apache(version: &str) -> Option<String> {
    major_and_minor(version).map(|(major, minor)| format!("{major}.{minor}"))
}

/// Returns the release of Kafka in a version of Confluent Platform.
pub fn of_confluent(version: &str) -> Option<String> {
    let (major, minor) = match major_and_minor(version)? {
        (3, minor) => (0, if minor < 3 { 10 } else { 11 }),
        (major @ (4 | 5), minor) => (major - 3, minor),
        (6, minor @ ..=2) => (2, minor + 6),
        (major @ (7 | 8), minor) => (major - 4, minor),
        _ => return None,
    };
    Some(format!("{major}.{minor}"))
}
