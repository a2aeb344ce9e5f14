//! What a check of somebody's brokers says.

use std::fmt;

use klog_model::text::{path, thousands};

use super::{Checked, Found, Loss, Mistake};

impl fmt::Display for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { walked, total, not_kept, consumers_unknown, found } = self;
        let verdict = match (&walked.difference, self.agrees()) {
            (Some(_), _) => "a difference ends it",
            (None, true) => "every one agrees",
            (None, false) => "these agree, of the others nothing is known",
        };
        writeln!(f, "edges {}/{}: {verdict}", thousands(walked.edges), thousands(*total))?;
        for (kind, times) in &walked.not_supported {
            writeln!(f, "not supported: {kind}, which was refused {} times", thousands(*times))?;
        }
        for (field, times) in not_kept {
            writeln!(f, "not compared: {field}, which differed {} times", thousands(*times))?;
        }
        if *consumers_unknown > 0 {
            let times = thousands(*consumers_unknown);
            writeln!(
                f,
                "not compared: what consumers are told, which was not known {times} times"
            )?;
        }
        if let Some(difference) = &walked.difference {
            write!(f, "{}", difference.failure.told("difference"))?;
        }
        found.as_ref().map_or(Ok(()), |found| found.fmt(f))
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nearest, mistake } = self;
        if let Some(nearest) = nearest {
            writeln!(f, "  {nearest}")?;
        }
        match mistake {
            Some(mistake) => mistake.fmt(f),
            None => writeln!(f, "no known mistake comes to the same"),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, what, everywhere, loss } = self;
        let upto = if *everywhere { "on every edge" } else { "up to there" };
        writeln!(f, "known mistake, the same {upto}: {name}: {what}")?;
        match loss {
            Some(loss) => loss.fmt(f),
            None => writeln!(f, "within these bounds no property is seen to break by it"),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { property, reason, way } = self;
        let steps: Vec<String> = way.iter().map(ToString::to_string).collect();
        writeln!(f, "so these brokers break {} in {} steps:", property.id(), way.len())?;
        writeln!(f, "{}  {reason}", path(&steps))
    }
}
