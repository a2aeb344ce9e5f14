//! The named colours of every drawing, for a light and a dark theme.
//!
//! Colour is never the only cue: every drawing also has the information as text.

use std::fmt::Write as _;

/// The number of fill colours that leader epochs cycle through.
pub const EPOCHS: usize = 5;

/// Each colour's name, light value and dark value. `e0` to `e4` fill records by leader epoch.
const COLOURS: [(&str, &str, &str); 16] = [
    ("page", "#ffffff", "#14171c"),
    ("card", "#f4f6f9", "#1e232b"),
    ("edge", "#d5dae1", "#39414c"),
    ("ink", "#15191f", "#eef1f5"),
    ("soft", "#57606a", "#a3adb8"),
    ("line", "#6e7781", "#8b95a1"),
    ("hatch", "#4d5762", "#aab4bf"),
    ("hw", "#0b4fb3", "#7db4ff"),
    ("bad", "#b3261e", "#ff8a80"),
    ("good", "#11703a", "#62d68f"),
    ("spot", "#f2a900", "#c98d00"),
    ("e0", "#b5ceec", "#2e476c"),
    ("e1", "#fae4b8", "#685017"),
    ("e2", "#e3adf0", "#432e60"),
    ("e3", "#a7fbc1", "#04642f"),
    ("e4", "#f3aa93", "#532621"),
];

/// Returns the colours as CSS custom properties (`--klog-ink`, ...), following
/// `prefers-color-scheme`.
pub fn css() -> String {
    let mut light = String::new();
    let mut dark = String::new();
    for (name, on_light, on_dark) in COLOURS {
        let _ = write!(light, "--klog-{name}:{on_light};");
        let _ = write!(dark, "--klog-{name}:{on_dark};");
    }
    format!(":root{{{light}}}\n@media (prefers-color-scheme:dark){{:root{{{dark}}}}}\n")
}

#[cfg(test)]
mod tests {
    use super::{COLOURS, EPOCHS};

    /// Red, green and blue in linear light, 0 to 1.
    type LinearRgb = [f64; 3];
    type Matrix = [[f64; 3]; 3];

    /// Simulation matrices for colour blindness (Machado, Oliveira and Fernandes 2009, severity 1).
    const VISIONS: [(&str, Matrix); 4] = [
        ("trichromat", [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]]),
        (
            "protanope",
            [
                [0.152_286, 1.052_583, -0.204_868],
                [0.114_503, 0.786_281, 0.099_216],
                [-0.003_882, -0.048_116, 1.051_998],
            ],
        ),
        (
            "deuteranope",
            [
                [0.367_322, 0.860_646, -0.227_968],
                [0.280_085, 0.672_501, 0.047_413],
                [-0.011_820, 0.042_940, 0.968_881],
            ],
        ),
        (
            "tritanope",
            [
                [1.255_528, -0.076_749, -0.178_779],
                [-0.078_411, 0.930_809, 0.147_602],
                [0.004_733, 0.691_367, 0.303_900],
            ],
        ),
    ];

    /// The minimum difference between the colours of consecutive epochs, as a Euclidean distance in
    /// OKLab. A distance of about 0.02 is just noticeable.
    const MIN_DISTANCE: f64 = 0.1;

    fn light(hex: &str) -> LinearRgb {
        [1, 3, 5].map(|at| {
            let part = u8::from_str_radix(&hex[at..at + 2], 16).expect("two hexadecimal digits");
            let part = f64::from(part) / 255.0;
            if part <= 0.040_45 { part / 12.92 } else { ((part + 0.055) / 1.055).powf(2.4) }
        })
    }

    fn transform(matrix: &Matrix, light: LinearRgb) -> LinearRgb {
        matrix.map(|row| row.iter().zip(light).map(|(m, c)| m * c).sum())
    }

    /// Computes the WCAG 2 contrast ratio.
    fn contrast(one: &str, other: &str) -> f64 {
        let luminance = |hex| {
            let [red, green, blue] = light(hex);
            0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05
        };
        let (one, other) = (luminance(one), luminance(other));
        one.max(other) / one.min(other)
    }

    /// Converts to OKLab, using Björn Ottosson's matrices.
    fn oklab(light: LinearRgb) -> LinearRgb {
        let cones = transform(
            &[
                [0.412_221_470_8, 0.536_332_536_3, 0.051_445_992_9],
                [0.211_903_498_2, 0.680_699_545_1, 0.107_396_956_6],
                [0.088_302_461_9, 0.281_718_837_6, 0.629_978_700_5],
            ],
            light.map(|part| part.clamp(0.0, 1.0)),
        );
        transform(
            &[
                [0.210_454_255_3, 0.793_617_785_0, -0.004_072_046_8],
                [1.977_998_495_1, -2.428_592_205_0, 0.450_593_709_9],
                [0.025_904_037_1, 0.782_771_766_2, -0.808_675_766_0],
            ],
            cones.map(f64::cbrt),
        )
    }

    fn distance(one: &str, other: &str, vision: &Matrix) -> f64 {
        let [one, other] = [one, other].map(|hex| oklab(transform(vision, light(hex))));
        one.iter().zip(other).map(|(a, b)| (a - b).powi(2)).sum::<f64>().sqrt()
    }

    /// The colours of the light page, then those of the dark one, by name.
    fn themes() -> [impl Fn(&str) -> &'static str; 2] {
        [false, true].map(|dark| {
            move |name: &str| {
                let row = COLOURS.into_iter().find(|(known, ..)| *known == name);
                let (_, on_light, on_dark) =
                    row.unwrap_or_else(|| panic!("no colour is called {name}"));
                if dark { on_dark } else { on_light }
            }
        })
    }

    #[test]
    fn text_has_enough_contrast() {
        for colour in themes() {
            let mut backgrounds: Vec<_> = (0..EPOCHS).map(|epoch| format!("e{epoch}")).collect();
            for text in ["ink", "soft", "hw", "bad", "good"] {
                for background in ["page", "card"] {
                    let got = contrast(colour(text), colour(background));
                    assert!(got >= 4.5, "{text} on {background}: {got:.2}");
                }
            }
            backgrounds.push("page".into());
            for background in backgrounds {
                let got = contrast(colour("ink"), colour(&background));
                assert!(got >= 4.5, "ink on {background}: {got:.2}");
                for mark in ["hatch", "hw", "bad"] {
                    let got = contrast(colour(mark), colour(&background));
                    assert!(got >= 3.0, "{mark} on {background}: {got:.2}");
                }
            }
            assert!(contrast(colour("line"), colour("page")) >= 3.0);
        }
    }

    #[test]
    fn adjacent_epochs_are_distinct_under_colour_blindness() {
        for colour in themes() {
            for epoch in 0..EPOCHS {
                let fills = [epoch, (epoch + 1) % EPOCHS].map(|epoch| colour(&format!("e{epoch}")));
                for (vision, matrix) in &VISIONS {
                    let got = distance(fills[0], fills[1], matrix);
                    assert!(got >= MIN_DISTANCE, "e{epoch} and the next for a {vision}: {got:.3}");
                }
            }
        }
    }

    /// Tests the metrics: known contrasts, and a red and a green that a deuteranope confuses.
    #[test]
    fn the_metrics_match_known_values() {
        assert!((contrast("#000000", "#ffffff") - 21.0).abs() < 0.001);
        assert!((contrast("#777777", "#ffffff") - 4.478).abs() < 0.001);
        let (red, green) = ("#b06a50", "#7a8250");
        assert!(distance(red, green, &VISIONS[0].1) > MIN_DISTANCE);
        assert!(distance(red, green, &VISIONS[2].1) < MIN_DISTANCE);
    }
}
