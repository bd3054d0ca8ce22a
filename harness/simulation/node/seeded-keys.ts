import crypto, { type KeyObject, type webcrypto } from "node:crypto";

// Deterministic key generation. OpenSSL's random source cannot be seeded, so keys are built from the seeded
// `crypto.randomBytes` instead.

interface PairOptions {
  modulusLength?: number;
  publicExponent?: number;
  namedCurve?: string;
  publicKeyEncoding?: object;
  privateKeyEncoding?: object;
}

/** Maps each elliptic curve's OpenSSL name to its JWK name and its private key size in bytes. */
const CURVES: Readonly<Record<string, readonly [string, number]>> = {
  prime256v1: ["P-256", 32],
  secp384r1: ["P-384", 48],
  secp521r1: ["P-521", 66],
  secp256k1: ["secp256k1", 32],
};

/** The DER header that precedes the 32-byte private key in PKCS #8. See RFC 8410. */
const PREFIXES: Readonly<Record<string, string>> = {
  ed25519: "302e020100300506032b657004220420",
  x25519: "302e020100300506032b656e04220420",
};

const findCurve = (name: string | undefined) =>
  Object.entries(CURVES).find(([inOpenSsl, [inJwk]]) => name === inOpenSsl || name === inJwk);

/** A seeded `crypto.generateKeyPairSync`. Returns undefined for an unsupported kind of key. */
export function makeKeyPair(type: string, options: PairOptions = {}) {
  const privateKey = makePrivateKey(type, options);
  if (!privateKey) return undefined;
  const encode = (key: KeyObject, encoding: object | undefined) => (encoding ? key.export(encoding as never) : key);
  return {
    publicKey: encode(crypto.createPublicKey(privateKey), options.publicKeyEncoding),
    privateKey: encode(privateKey, options.privateKeyEncoding),
  };
}

/** A seeded `crypto.generateKeySync`. */
export const makeSecretKey = (bits: number): KeyObject => crypto.createSecretKey(crypto.randomBytes(bits >> 3));

function makePrivateKey(type: string, options: PairOptions): KeyObject | undefined {
  const prefix = PREFIXES[type];
  if (prefix) {
    const key = Buffer.concat([Buffer.from(prefix, "hex"), crypto.randomBytes(32)]);
    return crypto.createPrivateKey({ key, format: "der", type: "pkcs8" });
  }
  const key = type === "rsa" ? makeRsaKey(options) : type === "ec" && makeCurveKey(options);
  return key ? crypto.createPrivateKey({ key, format: "jwk" }) : undefined;
}

function makeCurveKey({ namedCurve }: PairOptions): crypto.webcrypto.JsonWebKey | undefined {
  const curve = findCurve(namedCurve);
  if (!curve) return undefined;
  const [name, [crv, size]] = curve;
  // Zero the first byte, so that the private key is below the order of every supported curve.
  const secret = crypto.randomBytes(size).fill(0, 0, 1);
  const ecdh = crypto.createECDH(name);
  ecdh.setPrivateKey(secret);
  const point = ecdh.getPublicKey();
  const [x, y] = [1, 1 + size].map((from) => point.toString("base64url", from, from + size)) as [string, string];
  return { kty: "EC", crv, d: secret.toString("base64url"), x, y };
}

function makeRsaKey({
  modulusLength: bits = 0,
  publicExponent = 65_537,
}: PairOptions): crypto.webcrypto.JsonWebKey | undefined {
  if (bits < 512 || bits % 16 !== 0) return undefined;
  const e = BigInt(publicExponent);
  const [p, q] = [findPrime(bits / 2, e), findPrime(bits / 2, e)];
  const d = invert(e, (p - 1n) * (q - 1n))!;
  const numbers = { n: p * q, e, d, p, q, dp: d % (p - 1n), dq: d % (q - 1n), qi: invert(q, p)! };
  return { kty: "RSA", ...Object.fromEntries(Object.entries(numbers).map(([name, n]) => [name, toBase64(n)])) };
}

function findPrime(bits: number, exponent: bigint): bigint {
  // Set the two highest bits, so that the product of two such primes has exactly twice as many bits.
  let candidate = BigInt(`0x${crypto.randomBytes(bits / 8).toString("hex")}`) | (3n << BigInt(bits - 2)) | 1n;
  while (!crypto.checkPrimeSync(candidate) || invert(exponent, candidate - 1n) === undefined) candidate += 2n;
  return candidate;
}

/** Computes a modular inverse by Euclid's algorithm: `invert(3n, 7n)` is 5n. Returns undefined if there is none. */
function invert(value: bigint, modulus: bigint): bigint | undefined {
  let [remainder, nextRemainder, factor, nextFactor] = [modulus, value % modulus, 0n, 1n];
  while (nextRemainder !== 0n) {
    const quotient = remainder / nextRemainder;
    [remainder, nextRemainder] = [nextRemainder, remainder - quotient * nextRemainder];
    [factor, nextFactor] = [nextFactor, factor - quotient * nextFactor];
  }
  return remainder === 1n ? (factor + modulus) % modulus : undefined;
}

function toBase64(value: bigint): string {
  const hex = value.toString(16);
  return Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, "hex").toString("base64url");
}

interface WebAlgorithm extends Pick<PairOptions, "modulusLength" | "namedCurve"> {
  name: string;
  length?: number;
  hash?: string | { name: string };
  publicExponent?: Uint8Array;
}

const OF_PUBLIC_KEYS = /^(verify|encrypt|wrapKey)$/;

/** A seeded `crypto.subtle.generateKey`. Returns undefined for an unsupported kind of key. */
export function makeWebKey(
  given: string | WebAlgorithm,
  isExtractable: boolean,
  usages: webcrypto.KeyUsage[],
): Promise<unknown> | undefined {
  const algorithm = typeof given === "string" ? { name: given } : given;
  const { subtle } = crypto.webcrypto;
  const name = algorithm.name.toLowerCase();
  if (/^(hmac|aes)/.test(name)) {
    // The default length of a key for HMAC is the block size of its hash.
    const bits = algorithm.length ?? (/384|512/.test(JSON.stringify(algorithm.hash)) ? 1_024 : 512);
    return subtle.importKey("raw", makeSecretKey(bits).export(), algorithm, isExtractable, usages);
  }
  const exponent = Buffer.from(algorithm.publicExponent ?? [1, 0, 1]);
  const options = { ...algorithm, publicExponent: exponent.readUIntBE(0, exponent.length) };
  const key = makePrivateKey(/^(rsa|ec)/.exec(name)?.[0] ?? name, options);
  if (!key) return undefined;
  const load = (part: KeyObject, type: "spki" | "pkcs8") => {
    const isPublic = type === "spki";
    const own = usages.filter((usage) => OF_PUBLIC_KEYS.test(usage) === isPublic);
    return subtle.importKey(type, part.export({ type, format: "der" }), algorithm, isPublic || isExtractable, own);
  };
  const parts = Promise.all([load(crypto.createPublicKey(key), "spki"), load(key, "pkcs8")]);
  return parts.then(([publicKey, privateKey]) => ({ publicKey, privateKey }));
}
