//! Reads the broker settings and the release of an Amazon MSK cluster.

use hcl_edit::structure::Block;

use crate::config::input::hcl::Context;
use crate::config::input::properties;
use crate::config::input::tree::Node;
use crate::config::settings::Key;
use crate::config::sources::{Rank, Scope, Sources, Stated};

pub fn cluster(sources: &mut Sources, context: &Context<'_>, block: &Block) {
    let version = block.body.get_attribute("kafka_version");
    sources.releases.extend(version.map(|it| release(&context.eval(&it.value))));
}

pub fn configuration(
    sources: &mut Sources,
    context: &Context<'_>,
    block: &Block,
) -> Result<(), String> {
    let place = context.file.place(block);
    let unclean = Stated::new("true", &format!("{place}, MSK's default"));
    sources.add(&Scope::All, Key::Unclean, Rank::Implied, unclean);
    if let Some(it) = block.body.get_attribute("kafka_versions") {
        sources.releases.extend(context.eval(&it.value).items().iter().map(release));
    }
    if let Some(it) = block.body.get_attribute("server_properties") {
        let text = context.eval(&it.value);
        let line = text.place.line + usize::from(it.value.is_heredoc_template());
        properties::read(sources, &text.place.file, line, text.text()?)?;
    }
    Ok(())
}

/// Returns the major and minor version, without a suffix such as `.x.kraft`.
fn release(node: &Node) -> Stated {
    let Stated { value, place } = node.stated();
    Stated { value: value.map(|it| it.split('.').take(2).collect::<Vec<_>>().join(".")), place }
}
