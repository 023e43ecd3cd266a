// The only importer of the libraries that read revocation lists and write certificates; the runtime can do neither.
// Load it on first use, because servers without `tls-crl` do not need it.

export * as asn1 from "asn1js";
export * as pki from "pkijs";
