//! Operators and functions of the extensions `cube` and `earthdistance`. A dimension that a cube lacks counts as zero.

use crate::args::{array, cube, float8, int4};
use crate::geometry::point;
use datum::{Cube, Datum};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::f64::consts::PI;

/// For distances between points of longitude and latitude.
const EARTH_RADIUS_MILES: f64 = 3_958.747_716;

/// The lower and the upper coordinate in one dimension.
type Bounds = (f64, f64);

pub(crate) fn register(r: &mut Registry) {
    register_constructors(r);
    register_measures(r);
    r.operator("cube && cube bool", |args, _| {
        Ok(paired(args)?.all(|(a, b)| a.0 <= b.1 && b.0 <= a.1).into())
    });
    r.operator("cube @> cube bool", |args, _| contains(cube(args, 0)?, cube(args, 1)?));
    r.operator("cube <@ cube bool", |args, _| contains(cube(args, 1)?, cube(args, 0)?));
    r.operator("cube <-> cube float8", |args, _| Ok(distance(args)?.into()));
    r.operator("cube <#> cube float8", |args, _| {
        Ok(gaps(args)?.fold(0.0, |sum, gap| sum + gap).into())
    });
    r.operator("cube <=> cube float8", |args, _| Ok(gaps(args)?.fold(0.0, f64::max).into()));
    r.operator_function("cube_overlap(cube, cube) bool", "&&");
    r.operator_function("cube_contains(cube, cube) bool", "@>");
    r.operator_function("cube_contained(cube, cube) bool", "<@");
    r.operator_function("cube_distance(cube, cube) float8", "<->");
    r.operator_function("distance_taxicab(cube, cube) float8", "<#>");
    r.operator_function("distance_chebyshev(cube, cube) float8", "<=>");
    register_earth(r);
}

fn register_constructors(r: &mut Registry) {
    for signature in ["cube(float8) cube", "cube(float8, float8) cube"] {
        r.strict(signature, |args, _| of([extent(args)?]));
    }
    for signature in ["cube(cube, float8) cube", "cube(cube, float8, float8) cube"] {
        r.strict(signature, |args, _| {
            of(cube(args, 0)?.extents().iter().copied().chain([extent(&args[1..])?]))
        });
    }
    for signature in ["cube(_float8) cube", "cube(_float8, _float8) cube"] {
        r.strict(signature, |args, _| {
            let (first, second) = (elements(args, 0)?, elements(args, args.len() - 1)?);
            if first.len() != second.len() {
                return Err(SqlError::new(
                    sqlstate::ARRAY_SUBSCRIPT_ERROR,
                    "UR and LL arrays must be of same length",
                ));
            }
            of(first.iter().zip(second).filter_map(|(a, b)| a.as_f64().zip(b.as_f64())))
        });
    }
    r.strict("cube_subset(cube, _int4) cube", |args, _| {
        let extents = cube(args, 0)?.extents();
        let picked = |at: &Datum| extents.get(usize::try_from(at.as_i64()? - 1).ok()?).copied();
        let picked: Option<Vec<_>> = elements(args, 1)?.iter().map(picked).collect();
        of(picked
            .ok_or_else(|| SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "Index out of bounds"))?)
    });
    r.strict("cube_union(cube, cube) cube", |args, _| {
        of(paired(args)?.map(|(a, b)| (a.0.min(b.0), a.1.max(b.1))))
    });
    r.strict("cube_inter(cube, cube) cube", |args, _| {
        of(paired(args)?.map(|(a, b)| (a.0.max(b.0), a.1.min(b.1))))
    });
    r.strict("cube_enlarge(cube, float8, int4) cube", |args, _| {
        enlarged(cube(args, 0)?, float8(args, 1)?, int4(args, 2)?)
    });
}

fn register_measures(r: &mut Registry) {
    fn bounds(args: &[Datum]) -> Result<Bounds> {
        let dimension = usize::try_from(i64::from(int4(args, 1)?) - 1).unwrap_or(usize::MAX);
        Ok(cube(args, 0)?.bounds(dimension))
    }
    r.strict("cube_dim(cube) int4", |args, _| Ok((cube(args, 0)?.extents().len() as i32).into()));
    r.strict("cube_is_point(cube) bool", |args, _| Ok(cube(args, 0)?.is_point().into()));
    r.strict("cube_ll_coord(cube, int4) float8", |args, _| Ok(bounds(args)?.0.into()));
    r.strict("cube_ur_coord(cube, int4) float8", |args, _| Ok(bounds(args)?.1.into()));
    r.strict("cube_size(cube) float8", |args, _| {
        let sides = cube(args, 0)?.extents().iter().map(|(a, b)| (a - b).abs());
        Ok(sides.reduce(|volume, side| volume * side).unwrap_or(0.0).into())
    });
    // The coordinates of the first corner, and then those of the second.
    r.operator("cube -> int4 float8", |args, _| {
        let (extents, at) = (cube(args, 0)?.extents(), int4(args, 1)?);
        let mut all = extents.iter().map(|own| own.0).chain(extents.iter().map(|own| own.1));
        let found = usize::try_from(i64::from(at) - 1).ok().and_then(|at| all.nth(at));
        found.map(Datum::from).ok_or_else(|| {
            SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                format!("cube index {at} is out of bounds"),
            )
        })
    });
    // The lower and the upper bound of each dimension in turn. A negative index gives the negative.
    r.operator("cube ~> int4 float8", |args, _| {
        let index = int4(args, 1)?;
        let Some(at) = (index.unsigned_abs() as usize).checked_sub(1) else {
            return Err(SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                "zero cube index is not defined",
            ));
        };
        let value = <[f64; 2]>::from(cube(args, 0)?.bounds(at / 2))[at % 2];
        Ok((if index < 0 { -value } else { value }).into())
    });
}

fn register_earth(r: &mut Registry) {
    const RADIUS: f64 = Cube::EARTH_RADIUS;
    r.strict("earth() float8", |_, _| Ok(RADIUS.into()));
    r.strict("sec_to_gc(float8) float8", |args, _| Ok(arc_over(float8(args, 0)?).into()));
    r.strict("gc_to_sec(float8) float8", |args, _| Ok(chord_under(float8(args, 0)?).into()));
    r.strict("ll_to_earth(float8, float8) earth", |args, _| {
        let (latitude, longitude) = (float8(args, 0)?.to_radians(), float8(args, 1)?.to_radians());
        let across = RADIUS * latitude.cos();
        let place = [across * longitude.cos(), across * longitude.sin(), RADIUS * latitude.sin()];
        let place = Cube::new(place.map(|own| (own, own)).to_vec())?;
        place.check_on_earth().map(|()| place.into())
    });
    r.strict("latitude(earth) float8", |args, _| {
        Ok(degrees((cube(args, 0)?.bounds(2).0 / RADIUS).clamp(-1.0, 1.0).asin()))
    });
    r.strict("longitude(earth) float8", |args, _| {
        let place = cube(args, 0)?;
        Ok(degrees(place.bounds(1).0.atan2(place.bounds(0).0)))
    });
    r.strict("earth_distance(earth, earth) float8", |args, _| Ok(arc_over(distance(args)?).into()));
    r.strict("earth_box(earth, float8) cube", |args, _| {
        enlarged(cube(args, 0)?, chord_under(float8(args, 1)?), 3)
    });
    r.operator("point <@> point float8", miles);
    r.strict("geo_distance(point, point) float8", miles);
}

fn of(extents: impl IntoIterator<Item = (f64, f64)>) -> EvalResult {
    Ok(Cube::new(extents.into_iter().collect())?.into())
}

/// Of one number, or of two.
fn extent(args: &[Datum]) -> Result<(f64, f64)> {
    Ok((float8(args, 0)?, float8(args, args.len() - 1)?))
}

fn elements(args: &[Datum], index: usize) -> Result<&[Datum]> {
    let items = &array(args, index)?.items;
    match items.contains(&Datum::Null) {
        true => Err(SqlError::new(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            "cannot work with arrays containing NULLs",
        )),
        false => Ok(items),
    }
}

/// The bounds of two cubes, in each dimension that either has.
fn paired(args: &[Datum]) -> Result<impl Iterator<Item = (Bounds, Bounds)>> {
    let (a, b) = (cube(args, 0)?, cube(args, 1)?);
    Ok((0..a.extents().len().max(b.extents().len())).map(|at| (a.bounds(at), b.bounds(at))))
}

/// Dimensions that only `whole` has do not count.
fn contains(whole: &Cube, part: &Cube) -> EvalResult {
    let mut pairs = (0..part.extents().len()).map(|at| (whole.bounds(at), part.bounds(at)));
    Ok(pairs.all(|(a, b)| a.0 <= b.0 && b.1 <= a.1).into())
}

fn gaps(args: &[Datum]) -> Result<impl Iterator<Item = f64>> {
    Ok(paired(args)?.map(|(a, b)| (b.0 - a.1).max(a.0 - b.1).max(0.0)))
}

fn distance(args: &[Datum]) -> Result<f64> {
    Ok(gaps(args)?.fold(0.0, |sum, gap| sum + gap * gap).sqrt())
}

/// A positive `radius` also adds dimensions, up to `dimensions`. A side that shrinks beyond nothing becomes its middle.
fn enlarged(cube: &Cube, radius: f64, dimensions: i32) -> EvalResult {
    let wanted = if radius > 0.0 { usize::try_from(dimensions).unwrap_or(0) } else { 0 };
    let count = cube.extents().len().max(wanted.min(Cube::DIMENSIONS_MAX));
    of((0..count).map(|at| match (cube.bounds(at).0 - radius, cube.bounds(at).1 + radius) {
        (low, high) if low > high => ((low + high) / 2.0, (low + high) / 2.0),
        bounds => bounds,
    }))
}

fn arc_over(chord: f64) -> f64 {
    2.0 * Cube::EARTH_RADIUS * (chord / (2.0 * Cube::EARTH_RADIUS)).clamp(0.0, 1.0).asin()
}

fn chord_under(arc: f64) -> f64 {
    2.0 * Cube::EARTH_RADIUS * (arc / (2.0 * Cube::EARTH_RADIUS)).clamp(0.0, PI / 2.0).sin()
}

/// It rounds as the function `degrees` does.
fn degrees(radians: f64) -> Datum {
    (radians / (PI / 180.0)).into()
}

/// The haversine formula, for points of longitude and latitude.
fn miles(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let radians = |degrees: f64| degrees / 360.0 * (2.0 * PI);
    let (a, b) = (point(args, 0)?, point(args, 1)?);
    let around = (radians(a.x) - radians(b.x)).abs();
    let around = if around > PI { 2.0 * PI - around } else { around };
    let (across, along) = (((radians(a.y) - radians(b.y)).abs() / 2.0).sin(), (around / 2.0).sin());
    let sine = (across * across + radians(a.y).cos() * radians(b.y).cos() * along * along).sqrt();
    Ok((2.0 * EARTH_RADIUS_MILES * sine.clamp(0.0, 1.0).asin()).into())
}
