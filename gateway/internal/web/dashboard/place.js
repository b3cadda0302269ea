// Where a key lives: the same function as PartitionOf in package ring, calculated in the page while somebody types.

const mask = (1n << 64n) - 1n
const prime = [0x9E3779B185EBCA87n, 0xC2B2AE3D27D4EB4Fn, 0x165667B19E3779F9n, 0x85EBCA77C2B2AE63n, 0x27D4EB2F165667C5n]
/** @type {(x: bigint, by: bigint) => bigint} */
const turn = (x, by) => (x << by | x >> 64n - by) & mask
const round = (sum, lane) => turn(sum + lane * prime[1] & mask, 31n) * prime[0] & mask

// xxhash64 is XXH64 with seed 0, as its specification describes it.
export function xxhash64(bytes) {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let at = 0, hash = prime[4]
  if (bytes.length >= 32) {
    const sums = [prime[0] + prime[1] & mask, prime[1], 0n, -prime[0] & mask]
    for (; at + 32 <= bytes.length; at += 32) for (const i of sums.keys()) sums[i] = round(sums[i], view.getBigUint64(at + 8 * i, true))
    hash = turn(sums[0], 1n) + turn(sums[1], 7n) + turn(sums[2], 12n) + turn(sums[3], 18n) & mask
    for (const sum of sums) hash = (hash ^ round(0n, sum)) * prime[0] + prime[3] & mask
  }
  hash = hash + BigInt(bytes.length) & mask
  for (; at + 8 <= bytes.length; at += 8) hash = turn(hash ^ round(0n, view.getBigUint64(at, true)), 27n) * prime[0] + prime[3] & mask
  if (at + 4 <= bytes.length) {
    hash = turn(hash ^ BigInt(view.getUint32(at, true)) * prime[0] & mask, 23n) * prime[1] + prime[2] & mask
    at += 4
  }
  for (; at < bytes.length; at++) hash = turn(hash ^ BigInt(bytes[at]) * prime[4] & mask, 11n) * prime[0] & mask
  hash = (hash ^ hash >> 33n) * prime[1] & mask
  hash = (hash ^ hash >> 29n) * prime[2] & mask
  return hash ^ hash >> 32n
}

// hashed is the hash tag, the bytes between the first { and the next }, if there are some; otherwise the whole key.
export function hashed(key) {
  const open = key.indexOf(0x7b), close = key.indexOf(0x7d, open + 1)
  return open >= 0 && close > open + 1 ? key.subarray(open + 1, close) : key
}

// locate takes a text, or the bytes of a key.
export function locate(key, partitions) {
  const bytes = typeof key === 'string' ? new TextEncoder().encode(key) : key
  const part = hashed(bytes), hash = xxhash64(part)
  return { partition: Number(hash % BigInt(partitions)), hash, tag: part.length < bytes.length ? new TextDecoder().decode(part) : '' }
}
