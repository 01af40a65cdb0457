//! Chooses among the kernels for x86-64. They are safe code; only calling one depends on the processor.

#![expect(unsafe_code, reason = "kernels for instructions that are detected at run time")]

use super::{Kernel, LIBRARY, extensions};

/// Compiles [`super::vector`] with some target features. Evaluates to its kernel if the processor has them.
macro_rules! vector_kernel {
    ($name:literal $(, $more:tt)*) => {
        vector_kernel!(@with $name, "avx2", "bmi1", "bmi2", "cmpxchg16b", "f16c", "fma", "fxsr", "lzcnt", "movbe", "popcnt", "xsave" $(, $more)*)
    };
    (@with $name:literal $(, $feature:tt)*) => {{
        use fearless_simd::Avx2;

        use super::blocks::Block;
        use super::vector;

        $(#[target_feature(enable = $feature)])*
        fn sha1(state: &mut [u32; 5], blocks: &[Block]) {
            vector::sha1(Avx2::assume_supported(), state, blocks);
        }

        $(#[target_feature(enable = $feature)])*
        fn sha256(state: &mut [u32; 8], blocks: &[Block]) {
            vector::sha256(Avx2::assume_supported(), state, blocks);
        }

        $(#[target_feature(enable = $feature)])*
        fn sha256_many(states: &mut [[u32; 8]], inputs: &[&[Block]]) {
            vector::sha256_many(Avx2::assume_supported(), states, inputs);
        }

        // SAFETY: the kernel exists only if the processor has every feature that its functions enable.
        ($(is_x86_feature_detected!($feature))&&*).then_some(Kernel {
            name: $name,
            sha1: |state, blocks| unsafe { sha1(state, blocks) },
            sha256: |state, blocks| unsafe { sha256(state, blocks) },
            sha256_many: |states, inputs| unsafe { sha256_many(states, inputs) },
            lanes: vector::LANES,
        })
    }};
}

pub(super) fn supported() -> Vec<Kernel> {
    let has_extensions = is_x86_feature_detected!("sha") && is_x86_feature_detected!("sse4.1");
    let extensions = has_extensions.then_some(Kernel {
        name: "SHA extensions",
        // SAFETY: the kernel exists only if the processor has both features that the function enables.
        sha256_many: |states, inputs| unsafe { extensions::sha256_pair(states, inputs) },
        lanes: 2,
        ..LIBRARY
    });
    // The vectors stay 256 bits wide, which keeps the clock up. Rotation and three-way logic halve the instructions.
    let avx512 = vector_kernel!("AVX-512", "avx512f", "avx512vl");
    [extensions, avx512, vector_kernel!("AVX2")].into_iter().flatten().collect()
}
