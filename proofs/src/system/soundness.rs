//! Proven soundness by Plonky3's calculator. No conjecture about Reed-Solomon codes is used.

use p3_security::grinding::GrindingSites;
use p3_security::logup::{self, LogUpAir};
use p3_security::shape::{InstanceShape, StarkAirParams};
use p3_security::stark::proven_security_report;

use super::shape::Shape;
use super::{masks, scheme};
use crate::rules::{Setup, Table};

/// p^5 is a little below 2^155.
const FIELD_BITS: usize = 154;
const COLLISION_BITS: usize = 128;

/// A false statement passes with a chance of about 2 to minus this, for each hash that the forger computes.
/// The tables count as one that has all their columns and rules and the greatest height. A faulty setup has 0 bits.
pub fn soundness_bits(setup: &Setup) -> f64 {
    let setup = masks::added(setup);
    let Ok(shape) = Shape::of(&setup) else { return 0.0 };
    let tables: Vec<&Table> = setup.tables.iter().map(|placed| &placed.table).collect();
    let lookups = || tables.iter().flat_map(|table| &table.lookups);
    let own: usize = tables.iter().map(|table| table.constraints.len()).sum();
    let air = StarkAirParams {
        num_constraints: own + shape.lookups.iter().map(|columns| columns.len() + 3).sum::<usize>(),
        max_constraint_degree: Shape::sharing(shape.hidden) + 1,
        num_quotient_chunks: shape.pieces(),
        max_combo: 2,
    };
    let instance = InstanceShape {
        log_trace_length: shape.log_degrees.iter().copied().max().unwrap_or(0),
        modulus_bits: FIELD_BITS,
        collision_resistance: COLLISION_BITS,
        num_batched_functions: shape.trees.iter().flat_map(|tree| &tree.1).map(|it| it.width * it.points).sum(),
    };
    let max_message_width = lookups().map(|lookup| lookup.message.len()).max().unwrap_or(0);
    let buses = LogUpAir { num_interactions: lookups().count(), max_message_width };
    let buses = logup::security_term(&buses, &instance, &GrindingSites::NONE);
    let fri = scheme::parameters(&shape, ()).security_regime();
    proven_security_report(&fri, &air, &instance, buses.as_slice(), &GrindingSites::NONE).security_bits()
}
