//! The values of expressions, and the operators on them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

/// The value of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Absent in this state.
    None,
    Bool(bool),
    /// A broker is represented by its id.
    Number(i64),
    /// An enum variant, such as `power-lost`.
    Word(Cow<'static, str>),
    List(Vec<Value>),
    /// A set literal.
    Set(Vec<Value>),
    Fields(Vec<(&'static str, Value)>),
}

impl Value {
    /// Equality; a list compared with a set is treated as a set.
    pub fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Set(one), Self::Set(other) | Self::List(other))
            | (Self::List(one), Self::Set(other)) => {
                one.iter().all(|value| other.contains(value))
                    && other.iter().all(|value| one.contains(value))
            }
            _ => self == other,
        }
    }

    pub fn contains(&self, member: &Self) -> bool {
        matches!(self, Self::List(all) | Self::Set(all) if all.contains(member))
    }

    /// Compares two numbers. Other values have no order.
    pub fn order(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) => Some(one.cmp(other)),
            _ => None,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |all: &[Self]| {
            let words: Vec<String> = all.iter().map(ToString::to_string).collect();
            words.join(", ")
        };
        match self {
            Self::None => write!(f, "none"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Word(word) => write!(f, "{word}"),
            Self::List(all) => write!(f, "[{}]", joined(all)),
            Self::Set(all) => write!(f, "{{{}}}", joined(all)),
            Self::Fields(all) => {
                let fields = all.iter().map(|(name, value)| format!("{name}: {value}"));
                write!(f, "{{{}}}", fields.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    In,
}

impl Operator {
    pub(super) fn holds(self, left: &Value, right: &Value) -> bool {
        let order = || left.order(right);
        match self {
            Self::Eq => left.equals(right),
            Self::Ne => !left.equals(right),
            Self::Lt => order().is_some_and(Ordering::is_lt),
            Self::Le => order().is_some_and(Ordering::is_le),
            Self::Gt => order().is_some_and(Ordering::is_gt),
            Self::Ge => order().is_some_and(Ordering::is_ge),
            Self::In => right.contains(left),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Min,
    Max,
}

impl Arithmetic {
    pub(super) fn of(self, left: i64, right: i64) -> i64 {
        match self {
            Self::Add => left.saturating_add(right),
            Self::Subtract => left.saturating_sub(right),
            Self::Multiply => left.saturating_mul(right),
            Self::Min => left.min(right),
            Self::Max => left.max(right),
        }
    }
}
