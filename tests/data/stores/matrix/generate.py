#!/usr/bin/env python3
"""Makes certificate chains and stores, and records what Java does with them. They are test data and protect nothing.

    CLASSPATH=bcprov-jdk15on-1.68.jar tests/data/stores/matrix/generate.py

Needs Java 17, NSS's tools, and OpenSSL 3.0; later versions no longer write version 1 certificates.
Writes parts.txt (files, in Base64) and forms.txt (their combinations), which src/net/tls/matrix_test.rs reads.
"""

import base64
import os
import shlex
import ssl
import subprocess
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
CA = "basicConstraints=critical,CA:TRUE\n"
SAN = "subjectAltName=DNS:localhost\n"
SUBJECT = "/O=Example/CN=localhost"
PAST = "-enddate 20100101000000Z"
FUTURE = "-startdate 21200101000000Z"
PSS = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:"
UNKNOWN = "1.2.3.4.5=critical,ASN1:NULL\n"
KEYS = {
    **{name: "EC -pkeyopt ec_paramgen_curve:P-256" for name in ("p256", "ca", "mid", "other")},
    **{f"p{bits}": f"EC -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (384, 521)},
    **{name: f"EC -pkeyopt ec_paramgen_curve:{name}" for name in ("secp256k1", "brainpoolP256r1")},
    **{f"rsa{bits}": f"RSA -pkeyopt rsa_keygen_bits:{bits}" for bits in (1024, 2048, 2560, 4608)},
    "rsa-e3": "RSA -pkeyopt rsa_keygen_pubexp:3",
    "pss": "RSA-PSS",
    "pss-sha384": "RSA-PSS -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384"
    " -pkeyopt rsa_pss_keygen_saltlen:48",
    "ed25519": "ED25519",
    "ed448": "ED448",
}
key_of = {}
forms = []


def run(command):
    done = subprocess.run(shlex.split(command), capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{command}\n{done.stdout}{done.stderr}")
    return done.stdout


def issue(name, key, subject, issuer, extensions, options=""):
    """Without extensions, the certificate has version 1. Without an issuer, it is self-signed."""
    key_of[name] = key
    Path("index").write_text("")
    Path("extensions").write_text(extensions)
    run(f"openssl req -new -config config -utf8 -key {key}.key -subj '{subject}' -out request")
    signer = f"-cert {issuer}.crt" if issuer else "-selfsign"
    run(
        f"openssl ca -batch -config config -name ca {signer} -keyfile {key_of[issuer or name]}.key -preserveDN"
        f" -notext -in request -out {name}.crt {'-extfile extensions' if extensions else ''}"
        f" {'' if '-startdate' in options else '-startdate 20000101000000Z'}"
        f" {'' if '-enddate' in options else '-enddate 21260101000000Z'} {options}"
    )
    return name


def form(name, chain, trusted="root", host="localhost"):
    chain = chain.split()
    keys = [f"{key_of[chain[0]]}.key"] + [f"{it}.crt" for it in chain]
    forms.append((name, " ".join(keys), " ".join(f"{it}.crt" for it in trusted.split()), host))


def leaf(name, extensions=SAN, issuer="root", key="p256", subject=SUBJECT, options="", host="localhost"):
    form(name, issue(name, key, subject, issuer, extensions, options), issuer, host)


def below(name, *cas, extensions=SAN, subject=SUBJECT, options="", root="root"):
    """A leaf below one intermediate CA for each text of extensions."""
    chain = [root]
    for depth, of_ca in enumerate(cas):
        chain.append(issue(f"{name}-{depth}", "mid", f"/O=Example/CN=CA {depth}", chain[-1], of_ca, options))
    chain.append(issue(name, "p256", subject, chain[-1], extensions))
    form(name, " ".join(reversed(chain[1:])), root)


def algorithms():
    for key in KEYS:
        if key not in ("ca", "mid", "other"):
            leaf(f"key-{key}", key=key)
    signatures = {
        "p256": ["sha1", "sha224", "sha384", "sha512", "sha3-256"],
        "p384": ["sha224", "sha256", "sha512"],
        "p521": ["sha224", "sha256", "sha384", "sha512"],
        "rsa2048": ["md5", "sha1", "sha224", "sha256", "sha512", "sha512-256", "sha3-256"],
        "dsa": ["sha256"],
        "pss-sha384": ["sha384"],
        **{key: ["sha256"] for key in ("rsa1024", "rsa4608", "rsa-e3", "pss", "brainpoolP256r1")},
        **{key: ["default"] for key in ("ed25519", "ed448")},
    }
    for key, hashes in signatures.items():
        root = issue(f"root-{key}", key, "/CN=root", None, CA, f"-md {hashes[-1].replace('sha3-', 'sha')}")
        for md in hashes:
            leaf(f"by-{key}-{md}", issuer=root, options=f"-md {md}")
    for md, salt in [("sha256", "0"), ("sha256", "20"), ("sha256", "max"), ("sha384", "digest"), ("sha224", "max"),
                     ("sha512-256", "digest"), ("sha1", "digest")]:  # fmt: skip
        leaf(f"pss-{md}-salt-{salt}", issuer="root-rsa2048", options=f"-md {md} {PSS}{salt}")
    leaf("pss-other-mask", issuer="root-rsa2048", options=f"{PSS}digest -sigopt rsa_mgf1_md:sha512")
    leaf("root-with-sha1", issuer=issue("root-sha1", "ca", "/CN=root", None, CA, "-md sha1"))
    for name in ("by-p256-sha512", "by-p384-sha512", "by-p521-sha512", "by-rsa2048-sha224",
                 "by-ed448-default", "by-ed25519-default", "pss-sha256-salt-max", "key-p256"):  # fmt: skip
        der = bytearray(ssl.PEM_cert_to_DER_cert(Path(f"{name}.crt").read_text()))
        der[der.index(b"Example")] ^= 1
        Path(f"altered-{name}.crt").write_text(ssl.DER_cert_to_PEM_cert(bytes(der)))
        forms.append((f"altered-{name}", f"p256.key altered-{name}.crt", *next(f for f in forms if f[0] == name)[2:]))


def leaves():
    leaf("v1", "")
    leaf("expired", options=PAST)
    leaf("future", options=FUTURE)
    for name, extensions in {
        "ca-flag": CA,
        "ca-flag-for-certificates-only": CA + "keyUsage=keyCertSign",
        "usage-encipherment": "keyUsage=critical,keyEncipherment",
        "usage-server": "extendedKeyUsage=critical,serverAuth",
        "usage-client": "extendedKeyUsage=clientAuth",
        "usage-any": "extendedKeyUsage=anyExtendedKeyUsage",
        "usage-gated": "extendedKeyUsage=msSGC",
        "usage-mail": "extendedKeyUsage=emailProtection",
        "unknown-critical": UNKNOWN,
        "unknown-optional": UNKNOWN.replace("critical,", ""),
        "critical-access": "authorityInfoAccess=critical,OCSP;URI:http://ca.test",
        "critical-netscape": "nsCertType=critical,client,server",
        "critical-policy": "certificatePolicies=critical,1.2.3.4",
        "critical-policy-qualified": "certificatePolicies=critical,@p\n[p]\npolicyIdentifier=1.2.3.4\nCPS=http://ca.test",
    }.items():
        leaf(name, SAN + extensions)
    leaf("subject-odd", subject="/DC=test/O=Müller\\, Söhne/OU=a+UID=b/serialNumber=7/CN=localhost")
    leaf("host-other", "subjectAltName=DNS:other.test")
    leaf("host-in-common-name", "subjectAltName=IP:127.0.0.2")
    leaf("host-address", "subjectAltName=critical,IP:127.0.0.1", host="127.0.0.1")
    leaf("host-address-as-name", "subjectAltName=DNS:127.0.0.1", subject="/CN=127.0.0.1", host="127.0.0.1")
    issue("wild", "p256", SUBJECT, "root", "subjectAltName=DNS:*.a.test,DNS:k-*.b.test,DNS:*.*.c.test,DNS:*.d,DNS:*")
    for host in ("K.A.test", "a.test", "x.k.a.test", "k-1.b.test", "j-1.b.test", "x.y.c.test", "x.d", "localhost"):
        form(f"wildcard-{host}", "wild", host=host)


def paths():
    below("two", CA, CA)
    for name, chain in {
        "with-root": "two two-1 two-0 root",
        "unordered": "two root two-0 two-1",
        "repeated": "two two-1 two-1 two-0",
        "with-stranger": "two root-p384 two-1 two-0 key-p384",
        "incomplete": "two two-1",
    }.items():
        form(name, chain)
    form("trusted-intermediate", "two two-1 two-0 root", "two-1")
    form("trusted-leaf", "two", "two")
    form("same-name-other-key", "two two-1 two-0", "root-p384")
    form("same-name-two-keys", "two two-1 two-0", "root-p384 root")
    issue("old", "other", "/CN=old", None, CA)
    issue("cross", "ca", "/CN=root", "old", CA)
    issue("cross-expired", "ca", "/CN=root", "old", CA, PAST)
    form("cross-signed", "key-p256 cross", "old")
    form("past-an-expired-cross-signature", "key-p256 cross-expired")
    form("self-signed", issue("self", "p256", SUBJECT, None, SAN + CA), "self")
    form("self-signed-untrusted", "self")
    issue("root-spelled", "ca", "/CN=ROOT", None, CA)
    form("issuer-in-other-case", "key-p256", "root-spelled")
    for name, extensions, options in [
        ("v1", "", ""),
        ("expired", CA, PAST),
        ("no-ca", "basicConstraints=CA:FALSE", ""),
        ("without-certificate-signing", CA + "keyUsage=digitalSignature", ""),
        ("unknown-critical", CA + UNKNOWN, ""),
    ]:
        form(f"root-{name}", "key-p256", issue(f"root-{name}", "ca", "/CN=root", None, extensions, options))
        below(f"mid-{name}", extensions, options=options)
    form("trusted-v1-intermediate", "mid-v1", "mid-v1-0")
    below("v1-below-mid", CA, extensions="")
    below("mid-for-servers", CA + "extendedKeyUsage=critical,serverAuth")
    below("mid-for-mail", CA + "extendedKeyUsage=emailProtection")
    below("mid-with-sha1", CA, options="-md sha1")
    below("seven-mids", *[CA] * 7)
    below("length-kept", "basicConstraints=CA:TRUE,pathlen:1", "basicConstraints=CA:TRUE,pathlen:0")
    below("length-exceeded", "basicConstraints=CA:TRUE,pathlen:0", CA)
    issue("rolled", "other", "/O=Example/CN=CA 0", "length-exceeded-0", CA)
    issue("after-roll", "p256", SUBJECT, "rolled", SAN)
    form("length-without-self-issued", "after-roll rolled length-exceeded-0")


def names():
    def limit(subtrees):
        return f"{CA}nameConstraints=critical,{subtrees}\n[d]\nO=example\n"

    upn = "otherName:msUPN;UTF8:"
    for name, subtree, inside, outside in [
        ("dns", "DNS:a.test", "DNS:x.A.test", "DNS:xa.test"),
        ("subdomain", "DNS:.a.test", "DNS:x.a.test", "DNS:a.test"),
        ("address", "IP:10.0.0.0/255.0.0.0", "IP:10.1.2.3", "IP:11.1.2.3"),
        ("mail", "email:a.test", "email:x@a.test", "email:x@b.a.test"),
        ("uri", "URI:.a.test", "URI:spiffe://x.a.test/y", "URI:spiffe://a.test/y"),
        ("other", f"{upn}x@a.test", f"{upn}x@a.test", f"{upn}x@b.test"),
    ]:
        for kind, more in (("permitted", ",permitted;DNS:localhost"), ("excluded", "")):
            ca = issue(f"{kind}-{name}", "mid", "/CN=a CA", "root", limit(f"{kind};{subtree}{more}"))
            for place, alternative in (("inside", inside), ("outside", outside)):
                issue(f"{name}-{place}", "p256", SUBJECT, ca, f"{SAN.strip()},{alternative}\nauthorityKeyIdentifier=none")
                form(f"{place}-{ca}", f"{name}-{place} {ca}")
    below("inside-excluded-by-wildcard", limit("excluded;DNS:x.a.test"), extensions=SAN.strip() + ",DNS:*.a.test")
    below("limit-on-an-absent-name", limit(f"permitted;{upn}@a.test"))
    below("inside-permitted-directory", limit("permitted;dirName:d"), CA)
    below("outside-permitted-directory", limit("permitted;dirName:d"), CA, subject="/O=Other/CN=localhost")
    below("inside-excluded-directory", limit("excluded;dirName:d"))
    below("outside-excluded-directory", limit("excluded;dirName:d"), subject="/O=Other/CN=localhost")
    below("directory-in-alternative-name", limit("permitted;dirName:d"), extensions=SAN.strip() + ",dirName:d\n[d]\nO=x")
    below("mail-in-subject", limit("permitted;email:a.test"), extensions="", subject=SUBJECT + "/emailAddress=x@b.test")
    below("common-name-permitted", limit("permitted;DNS:localhost"), extensions="")
    below("common-name-not-permitted", limit("permitted;DNS:a.test"), extensions="")
    below("common-name-of-v3-not-permitted", limit("permitted;DNS:a.test"), extensions="basicConstraints=CA:FALSE")
    limited = issue("root-limited", "ca", "/CN=root", None, limit("permitted;dirName:d"))
    leaf("inside-limited-root", issuer=limited)
    leaf("outside-limited-root", issuer=limited, subject="/O=Other/CN=localhost")


def policies():
    one, two, every = (f"certificatePolicies=critical,{it}\n" for it in ("1.2.3.1", "1.2.3.2", "2.5.29.32.0"))
    explicit = CA + "policyConstraints=critical,requireExplicitPolicy:0"
    mapping = "policyMappings=critical,1.2.3.1:1.2.3.2\n"
    for name, cas, of_leaf in [
        ("optional", [CA + one], two),
        ("required", [one + explicit], one),
        ("required-other", [one + explicit], two),
        ("required-absent", [one + explicit], ""),
        ("required-later", [one + explicit.replace("Policy:0", "Policy:2")], ""),
        ("required-next", [one + explicit.replace("Policy:0", "Policy:1")], ""),
        ("any", [every + explicit, CA + every], two),
        ("any-inhibited", [every + "inhibitAnyPolicy=critical,0\n" + explicit, CA + every], two),
        ("mapped", [one + mapping + explicit], two),
        ("mapped-away", [one + mapping + explicit], one),
        ("mapping-inhibited", [one + explicit + ",inhibitPolicyMapping:0", CA + one + mapping], two),
    ]:
        below(f"policy-{name}", *cas, extensions=SAN + of_leaf)


def stores():
    """Judge.java makes those of Java and Bouncy Castle."""
    Path("issuers").write_text("".join(Path(f"{it}.crt").read_text() for it in ("root", "v1-below-mid-0")))
    export = "openssl pkcs12 -export -legacy -in v1-below-mid.crt -inkey p256.key -certfile issuers -name node"
    made = {
        **{it.lower(): f"-keypbe PBE-{it} -certpbe PBE-{it}" for it in
           ("SHA1-RC2-128", "SHA1-RC2-40", "SHA1-RC4-128", "SHA1-RC4-40", "SHA1-2DES", "MD5-DES")},
        "aes128": "-keypbe aes-128-cbc -certpbe aes-128-cbc -macalg sha512 -nomaciter",
        "plain-certificates": "-certpbe NONE -nomac",
        "camellia": "-keypbe camellia-128-cbc -certpbe camellia-128-cbc",
    }  # fmt: skip
    for name, options in made.items():
        run(f"{export} {options} -passout pass:store-secret -out {name}.p12")
    run(f"{export} -passout pass: -out no-password.p12")
    run("certutil -N -d . --empty-password")
    run("pk12util -i sha1-rc2-128.p12 -d . -W store-secret")
    run("pk12util -o nss.p12 -n node -d . -W store-secret")
    by_java = ["java.p12", "java.jks", "java.jceks", "key-password.p12", "key-password.jceks", "castle.p12"]
    by_java += [f"java-{key}.jks" for key in ("p384", "p521", "ed25519", "ed448")]
    for name in [f"{it}.p12" for it in [*made, "no-password", "nss"]] + by_java:
        forms.append((f"keys-{name}", name, "root.crt", "localhost"))
    for name in ("trust.jceks", "trust-castle.p12", "trust-no-password.p12", "trust-no-password.jceks"):
        forms.append((name, "p256.key key-p256.crt", name, "localhost"))


def main():
    Path("config").write_text(
        "[ca]\ndatabase=index\nserial=serial\nnew_certs_dir=.\ndefault_md=sha256\npolicy=any\n[any]\nCN=supplied\n"
        "[req]\ndistinguished_name=any\nstring_mask=utf8only\n"
    )
    Path("serial").write_text("01")
    for name, algorithm in KEYS.items():
        run(f"openssl genpkey -algorithm {algorithm} -out {name}.key")
    run("openssl genpkey -genparam -algorithm DSA -pkeyopt pbits:2048 -pkeyopt qbits:256 -out parameters")
    run("openssl genpkey -paramfile parameters -out dsa.key")
    issue("root", "ca", "/CN=root", None, CA)
    for group in (algorithms, leaves, paths, names, policies, stores):
        group()
    leaf("key-dsa", key="dsa")
    Path("forms").write_text("".join(" | ".join(it) + "\n" for it in forms))
    verdicts = run(f"java -XX:TieredStopAtLevel=1 -Dfile.encoding=UTF-8 {HERE}/Judge.java")
    (HERE / "forms.txt").write_text(verdicts, encoding="utf-8")
    with (HERE / "parts.txt").open("w") as parts:
        for name in sorted({part for it in forms for part in f"{it[1]} {it[2]}".split()}):
            data = Path(name).read_bytes()
            is_pem = name.endswith((".key", ".crt"))
            text = b"".join(data.splitlines()[1:-1]) if is_pem else base64.b64encode(data)
            print(name, text.decode(), file=parts)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
