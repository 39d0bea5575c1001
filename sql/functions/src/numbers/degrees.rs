//! Trigonometry in degrees, exact wherever the result is 0, 0.5, 1, 30°, 45°, 60° or 90°.
//!
//! An angle is reduced to the first quadrant, which is exact in degrees. Each result is then scaled
//! by the function's own value at the nearest such point, so that the rounding errors cancel there.

pub(super) fn sin(degrees: f64) -> f64 {
    let (angle, sin_sign, _) = first_quadrant(degrees);
    sin_sign * quadrant_sin(angle)
}

pub(super) fn cos(degrees: f64) -> f64 {
    let (angle, _, cos_sign) = first_quadrant(degrees);
    cos_sign * quadrant_cos(angle)
}

pub(super) fn tan(degrees: f64) -> f64 {
    let at_45 = quadrant_sin(45.0) / quadrant_cos(45.0);
    // Adding zero turns -0 into 0.
    sin(degrees) / cos(degrees) / at_45 + 0.0
}

pub(super) fn cot(degrees: f64) -> f64 {
    let at_45 = quadrant_cos(45.0) / quadrant_sin(45.0);
    cos(degrees) / sin(degrees) / at_45 + 0.0
}

pub(super) fn asin(value: f64) -> f64 {
    match value.abs() {
        small if small <= 0.5 => small.asin() / 0.5f64.asin() * 30.0,
        large => 90.0 - large.acos() / 0.5f64.acos() * 60.0,
    }
    .copysign(value)
}

pub(super) fn acos(value: f64) -> f64 {
    if value > 0.5 { value.acos() / 0.5f64.acos() * 60.0 } else { 90.0 - asin(value) }
}

pub(super) fn from_radians(radians: f64) -> f64 {
    radians / std::f64::consts::FRAC_PI_4 * 45.0
}

/// The angle from 0 to 90, and the signs that its sine and cosine need.
fn first_quadrant(degrees: f64) -> (f64, f64, f64) {
    let mut angle = degrees % 360.0;
    let (mut sin_sign, mut cos_sign) = (1.0, 1.0);
    if angle < 0.0 {
        (angle, sin_sign) = (-angle, -sin_sign);
    }
    if angle > 180.0 {
        (angle, sin_sign) = (360.0 - angle, -sin_sign);
    }
    if angle > 90.0 {
        (angle, cos_sign) = (180.0 - angle, -1.0);
    }
    (angle, sin_sign, cos_sign)
}

fn quadrant_sin(angle: f64) -> f64 {
    if angle <= 30.0 { sin_up_to_30(angle) } else { cos_up_to_60(90.0 - angle) }
}

fn quadrant_cos(angle: f64) -> f64 {
    if angle <= 60.0 { cos_up_to_60(angle) } else { sin_up_to_30(90.0 - angle) }
}

fn sin_up_to_30(angle: f64) -> f64 {
    angle.to_radians().sin() / 30f64.to_radians().sin() / 2.0
}

fn cos_up_to_60(angle: f64) -> f64 {
    1.0 - (1.0 - angle.to_radians().cos()) / (1.0 - 60f64.to_radians().cos()) / 2.0
}
