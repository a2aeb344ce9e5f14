//! Reads the broker settings and the release of an Amazon MSK cluster.

use hcl_edit::structure::Block;

use crate::config::input::hcl::Context;
use crate::config::input::properties;
use crate::config::input::tree::{Node, Place};
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated};

pub fn cluster(sources: &mut Sources, context: &Context<'_>, block: &Block) {
    add_defaults(sources, &context.file.place(block));
    let version = block.body.get_attribute("kafka_version");
    sources.releases.extend(version.map(|it| release(&context.eval(&it.value))));
}

pub fn configuration(
    sources: &mut Sources,
    context: &Context<'_>,
    block: &Block,
) -> Result<(), String> {
    add_defaults(sources, &context.file.place(block));
    if let Some(it) = block.body.get_attribute("kafka_versions") {
        sources.releases.extend(context.eval(&it.value).items().iter().map(release));
    }
    if let Some(it) = block.body.get_attribute("server_properties") {
        let text = context.eval(&it.value);
        let line = text.place.line + usize::from(it.value.is_heredoc_template());
        if let Ok(known) = text.text() {
            return properties::read(sources, &text.place.file, line, known);
        }
        // The error is reported only for a setting that neither the topic nor a flag gives.
        for key in [Key::Replicas, Key::MinIsr, Key::Unclean, Key::Flush] {
            sources.add(&Scope::All, key, Rank::FirstName, text.stated());
        }
    }
    Ok(())
}

fn add_defaults(sources: &mut Sources, place: &Place) {
    let unclean = Stated::new("true", &format!("{place}, MSK's default"));
    sources.add(&Scope::All, Key::Unclean, Rank::Implied, unclean);
}

/// Returns the major and minor version, without a suffix such as `.x.kraft`.
fn release(node: &Node) -> Stated {
    let Stated { value, place } = node.stated();
    Stated { value: value.map(|it| it.split('.').take(2).collect::<Vec<_>>().join(".")), place }
}
