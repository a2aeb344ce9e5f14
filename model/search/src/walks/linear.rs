//! Linear inequalities over integer variables, and their smallest solution.

use std::collections::BTreeMap;

/// Eliminating a variable can square the number of inequalities, so [`solve`] gives up here.
const MAX_INEQUALITIES: usize = 2_000;

/// How many values [`solve`] tries for all variables together.
const MAX_TRIES: usize = 2_000;

/// How many of them it tries for one variable, before it changes an earlier one.
const TRIES_OF_A_VARIABLE: i64 = 12;

/// A constant plus a multiple of each variable. As an inequality, it says that this is at most 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sum {
    factors: Vec<i64>,
    constant: i64,
}

/// Why [`solve`] has no solution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsolved {
    /// There is none.
    Impossible,
    /// There may be one.
    TooHard,
}

impl Sum {
    /// A constant, among this many variables.
    pub fn constant(constant: i64, variables: usize) -> Self {
        Self { factors: vec![0; variables], constant }
    }

    /// The variable with this index.
    pub fn variable(index: usize, variables: usize) -> Self {
        let mut sum = Self::constant(0, variables);
        sum.factors[index] = 1;
        sum
    }

    /// The value, if it depends on no variable.
    pub fn as_constant(&self) -> Option<i64> {
        self.factors.iter().all(|factor| *factor == 0).then_some(self.constant)
    }

    /// Whether the inequality holds at first, and fails once all variables have grown.
    pub fn is_upper_limit(&self) -> bool {
        self.constant < 0 && self.factors.iter().sum::<i64>() > 0
    }

    /// The largest absolute value among the factors and the constant.
    pub fn magnitude(&self) -> u64 {
        let factors = self.factors.iter().map(|factor| factor.unsigned_abs());
        factors.fold(self.constant.unsigned_abs(), u64::max)
    }

    /// The value for these values of the first variables. The others count as 0.
    pub fn at(&self, values: &[i64]) -> i64 {
        let terms = self.factors.iter().zip(values);
        let products = terms.map(|(factor, value)| factor.saturating_mul(*value));
        products.fold(self.constant, i64::saturating_add)
    }

    /// Adds another sum.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        let pairs = self.factors.iter().zip(&other.factors);
        Self {
            factors: pairs.map(|(own, other)| own.saturating_add(*other)).collect(),
            constant: self.constant.saturating_add(other.constant),
        }
    }

    /// Subtracts another sum.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        self.plus(&other.times(-1))
    }

    /// Multiplies by a constant.
    #[must_use]
    pub fn times(&self, multiple: i64) -> Self {
        Self {
            factors: self.factors.iter().map(|factor| factor.saturating_mul(multiple)).collect(),
            constant: self.constant.saturating_mul(multiple),
        }
    }

    /// The inequality that holds exactly if this one does not.
    #[must_use]
    pub fn negated(&self) -> Self {
        Self::constant(1, self.factors.len()).minus(self)
    }

    /// Whether the inequality asks for a margin, as `a >= b + 2` and `a > 1` do, and `a > b` does
    /// not.
    pub(super) fn has_margin(&self) -> bool {
        self.constant > 1
    }

    /// Divides an inequality by the common divisor of its factors. The integer solutions stay.
    fn reduced(mut self) -> Self {
        let divisor = self.factors.iter().copied().fold(0, greatest_common_divisor);
        if divisor > 1 {
            for factor in &mut self.factors {
                *factor /= divisor;
            }
            // The constant is rounded up.
            self.constant = -self.constant.saturating_neg().div_euclid(divisor);
        }
        self
    }
}

fn greatest_common_divisor(one: i64, other: i64) -> i64 {
    match other.saturating_abs() {
        0 => one,
        other => greatest_common_divisor(other, one % other),
    }
}

/// Returns the smallest values that satisfy all inequalities, by Fourier-Motzkin elimination. Each
/// variable must have a lower bound.
pub fn solve(inequalities: &[Sum], variables: usize) -> Result<Vec<i64>, Unsolved> {
    // The bounds of a variable mention only the variables before it.
    let mut bounds = vec![Vec::new(); variables];
    let mut remaining = inequalities.to_vec();
    for variable in (0..variables).rev() {
        let strictest = strictest(remaining)?.into_iter();
        (bounds[variable], remaining) = strictest.partition(|sum| sum.factors[variable] != 0);

        for upper in bounds[variable].iter().filter(|sum| sum.factors[variable] > 0) {
            for lower in bounds[variable].iter().filter(|sum| sum.factors[variable] < 0) {
                let scaled_upper = upper.times(lower.factors[variable].saturating_neg());
                remaining.push(scaled_upper.plus(&lower.times(upper.factors[variable])));
            }
        }
    }
    strictest(remaining)?;

    let mut values = Vec::new();
    let mut tries = MAX_TRIES;
    if assign(&bounds, &mut values, &mut tries) { Ok(values) } else { Err(Unsolved::TooHard) }
}

/// Keeps the strictest of the inequalities that differ only in their constant.
fn strictest(inequalities: Vec<Sum>) -> Result<Vec<Sum>, Unsolved> {
    let mut constants = BTreeMap::new();
    for sum in inequalities.into_iter().map(Sum::reduced) {
        match sum.as_constant() {
            Some(1..) => return Err(Unsolved::Impossible),
            Some(_) => {}
            None => {
                let constant = constants.entry(sum.factors).or_insert(sum.constant);
                *constant = sum.constant.max(*constant);
            }
        }
    }

    if constants.len() > MAX_INEQUALITIES {
        return Err(Unsolved::TooHard);
    }
    Ok(constants.into_iter().map(|(factors, constant)| Sum { factors, constant }).collect())
}

/// Gives each further variable its lowest value. That fails only if some factor is not 1 or -1, so
/// that a range may hold no integer. Higher values are then tried.
fn assign(bounds: &[Vec<Sum>], values: &mut Vec<i64>, tries: &mut usize) -> bool {
    let variable = values.len();
    let Some(own_bounds) = bounds.get(variable) else { return true };
    let lower_bounds = own_bounds.iter().filter(|sum| sum.factors[variable] < 0);
    // With a negative divisor, this division rounds up.
    let least = |sum: &Sum| sum.at(values).saturating_neg().div_euclid(sum.factors[variable]);
    let lowest = lower_bounds.map(least).max().unwrap_or(0);

    for value in lowest..lowest.saturating_add(TRIES_OF_A_VARIABLE) {
        let Some(fewer) = tries.checked_sub(1) else { break };
        *tries = fewer;

        values.push(value);
        if own_bounds.iter().all(|sum| sum.at(values) <= 0) && assign(bounds, values, tries) {
            return true;
        }
        values.pop();
    }
    false
}

#[cfg(test)]
mod tests {
    use levelwise::walks::Random;

    use super::*;

    #[test]
    fn the_solution_is_the_first_that_counting_finds() {
        let mut random = Random::new(0, 0);
        let mut solved = 0;
        for _ in 0..2_000 {
            let mut draw = |most: usize| random.below(2 * most + 1) as i64 - most as i64;
            let mut system: Vec<Sum> = (0..4)
                .map(|_| Sum { factors: vec![draw(2), draw(2), draw(2)], constant: draw(6) })
                .collect();
            for variable in (0..3).map(|index| Sum::variable(index, 3)) {
                system.extend([variable.times(-1), variable.minus(&Sum::constant(7, 3))]);
            }

            let mut points = (0..512).map(|digits| vec![digits / 64, digits / 8 % 8, digits % 8]);
            let first = points.find(|point| system.iter().all(|sum| sum.at(point) <= 0));
            assert_eq!(solve(&system, 3).ok(), first, "{system:?}");
            solved += usize::from(first.is_some());
        }
        assert!((500..1_500).contains(&solved), "{solved}");
    }
}
