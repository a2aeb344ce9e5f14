//! Finds the release of Kafka in the version of an image or a distribution.

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split(['.', '-']).map(|part| part.parse().ok());
    parts.next()?.zip(parts.next()?)
}

/// Drops a suffix such as `-debian-12` or `.x.kraft`. A patch release stays, because it can have
/// a fix.
pub fn of_apache(version: &str) -> Option<String> {
    major_and_minor(version)?;
    let parts = version.split('-').next()?.split('.');
    let numbers: Vec<&str> = parts.take_while(|part| part.parse::<u32>().is_ok()).collect();
    Some(numbers.join("."))
}

/// Returns the release of Kafka in a version of Confluent Platform.
pub fn of_confluent(version: &str) -> Option<String> {
    let (major, minor) = match major_and_minor(version)? {
        // Confluent 3.0 to 3.2 have Kafka 0.10, and 3.3 has 0.11.
        (3, minor) => (0, if minor < 3 { 10 } else { 11 }),
        // 4.x has Kafka 1.x, and 5.x has 2.x.
        (major @ (4 | 5), minor) => (major - 3, minor),
        // 6.0 to 6.2 have Kafka 2.6 to 2.8.
        (6, minor @ ..=2) => (2, minor + 6),
        // 7.x has Kafka 3.x, and 8.x has 4.x.
        (major @ (7 | 8), minor) => (major - 4, minor),
        _ => return None,
    };
    Some(format!("{major}.{minor}"))
}
