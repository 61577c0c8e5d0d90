//! xxHash32 with the seed 0: the checksum of LZ4 frames.

const PRIME_1: u32 = 0x9E37_79B1;
const PRIME_2: u32 = 0x85EB_CA77;
const PRIME_3: u32 = 0xC2B2_AE3D;
const PRIME_4: u32 = 0x27D4_EB2F;
const PRIME_5: u32 = 0x1656_67B1;
const STRIPE_BYTES: usize = 16;

pub(super) struct XxHash32 {
    lanes: [u32; 4],
    /// Begins with the bytes after the last whole stripe.
    partial: [u8; STRIPE_BYTES],
    length: usize,
}

impl XxHash32 {
    pub(super) fn new() -> Self {
        let lanes = [PRIME_1.wrapping_add(PRIME_2), PRIME_2, 0, PRIME_1.wrapping_neg()];
        Self { lanes, partial: [0; STRIPE_BYTES], length: 0 }
    }

    pub(super) fn of(bytes: &[u8]) -> u32 {
        let mut hash = Self::new();
        hash.write(bytes);
        hash.finish()
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        let free = self.partial.split_at_mut(self.length % STRIPE_BYTES).1;
        let (head, rest) = bytes.split_at(free.len().min(bytes.len()));
        free.split_at_mut(head.len()).0.copy_from_slice(head);
        self.length += bytes.len();
        if head.len() < free.len() {
            return;
        }
        let (stripes, tail) = rest.as_chunks();
        self.lanes = stripes.iter().fold(mix(self.lanes, &self.partial), mix);
        self.partial.split_at_mut(tail.len()).0.copy_from_slice(tail);
    }

    pub(super) fn finish(&self) -> u32 {
        let rotated = self.lanes.iter().zip([1, 7, 12, 18]).map(|(lane, bits)| lane.rotate_left(bits));
        let mut hash = if self.length < STRIPE_BYTES { PRIME_5 } else { rotated.fold(0, u32::wrapping_add) };
        hash = hash.wrapping_add(self.length as u32);
        let (words, bytes) = self.partial.split_at(self.length % STRIPE_BYTES).0.as_chunks();
        for word in words {
            let word = u32::from_le_bytes(*word).wrapping_mul(PRIME_3);
            hash = hash.wrapping_add(word).rotate_left(17).wrapping_mul(PRIME_4);
        }
        for byte in bytes {
            let byte = u32::from(*byte).wrapping_mul(PRIME_5);
            hash = hash.wrapping_add(byte).rotate_left(11).wrapping_mul(PRIME_1);
        }
        hash = (hash ^ (hash >> 15)).wrapping_mul(PRIME_2);
        hash = (hash ^ (hash >> 13)).wrapping_mul(PRIME_3);
        hash ^ (hash >> 16)
    }
}

#[inline]
fn mix(mut lanes: [u32; 4], stripe: &[u8; STRIPE_BYTES]) -> [u32; 4] {
    for (lane, word) in lanes.iter_mut().zip(stripe.as_chunks().0) {
        let word = u32::from_le_bytes(*word).wrapping_mul(PRIME_2);
        *lane = lane.wrapping_add(word).rotate_left(13).wrapping_mul(PRIME_1);
    }
    lanes
}
