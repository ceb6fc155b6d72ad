#!/bin/bash
# Makes the throwaway keys, certificates and stores of this crate's tests. They protect nothing.
# Needs keytool, and OpenSSL 3.0 or 3.1: later versions make no certificates of version 1.
set -euo pipefail
cd "$(dirname "$0")"
rm -f ./*.key ./*.crt ./*.jks ./*.p12 ./*.jceks
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
touch "$work/index"
cat >"$work/config" <<END
[ca]
default_ca = own
[own]
database = $work/index
new_certs_dir = $work
rand_serial = yes
unique_subject = no
policy = any
[any]
commonName = supplied
END

key() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key"; }

# issue FILE COMMON_NAME KEY ISSUER ISSUER_KEY [EXTENSION...]: without extensions, the certificate has version 1.
issue() {
  local options=(-cert "$4.crt")
  [ "$1" != "$4" ] || options=(-selfsign)
  if (($# > 5)); then
    printf '%s\n' "${@:6}" >"$work/extensions"
    options+=(-extfile "$work/extensions")
  fi
  openssl req -new -key "$3.key" -subj "/CN=$2" -out "$work/request"
  openssl ca -batch -notext -config "$work/config" -in "$work/request" -keyfile "$5.key" "${options[@]}" -md "${HASH:-sha256}" \
    -startdate 20200101000000Z -enddate "${END:-21300101000000Z}" -out "$1.crt" 2>/dev/null
}

authority=basicConstraints=critical,CA:TRUE
leaf=basicConstraints=CA:FALSE
host=subjectAltName=DNS:localhost
past=20210101000000Z
for name in ca peer other; do key $name P-256; done
key p521 P-521
key other-p521 P-521
openssl genpkey -algorithm RSA -out rsa.key 2>/dev/null

issue ca ca ca ca ca $authority
issue impostor ca other impostor other $authority
issue v3 localhost peer ca ca $leaf $host
issue v3-other-host localhost peer ca ca $leaf subjectAltName=DNS:elsewhere
issue rsa localhost rsa ca ca
issue v1 localhost peer ca ca
issue v1-forged localhost peer impostor other
END=$past issue v1-expired localhost peer ca ca
HASH=sha1 issue v1-sha1 localhost peer ca ca
issue by-leaf localhost other v3 peer
issue v1-root old other v1-root other
issue by-v1-root localhost peer v1-root other

issue marked localhost peer ca ca $authority $host
issue marked-forged localhost peer impostor other $authority $host
END=$past issue marked-expired localhost peer ca ca $authority $host
issue marked-for-mail localhost peer ca ca $authority $host extendedKeyUsage=emailProtection
issue marked-only-issues localhost peer ca ca $authority $host keyUsage=keyCertSign

issue middle middle other ca ca $authority,pathlen:0 'nameConstraints=permitted;DNS:localhost'
issue by-middle localhost peer middle other
issue by-middle-outside elsewhere peer middle other
issue lower lower rsa middle other $authority
issue by-lower localhost peer lower rsa

issue own localhost peer own peer $authority $host
issue own-forged localhost other own-forged other $authority $host
END=$past issue own-expired localhost peer own-expired peer $authority $host

issue ca-p521 large p521 ca-p521 p521 $authority
issue impostor-p521 large other-p521 impostor-p521 other-p521 $authority
for hash in sha256 sha384 sha512; do HASH=$hash issue by-p521-$hash localhost peer ca-p521 p521; done
issue by-p521-forged localhost peer impostor-p521 other-p521
issue p521 localhost p521 ca ca

encrypt() { openssl pkcs8 -topk8 -in peer.key -passout pass:of-the-key -out "$1.key" "${@:2}"; }
encrypt aes
encrypt des -v1 PBE-SHA1-3DES
encrypt sha1 -v2 des3 -v2prf hmacWithSHA1
encrypt md5 -v1 PBE-MD5-DES -provider legacy -provider default
openssl ec -in peer.key -aes128 -passout pass:of-the-key -out traditional.key 2>/dev/null

cat ca.crt middle.crt >"$work/chain"
export_to() { openssl pkcs12 -export -passout pass:of-the-store -out "$@"; }
export_to openssl.p12 -inkey peer.key -in by-middle.crt -certfile "$work/chain"
export_to legacy.p12 -inkey peer.key -in by-middle.crt -certfile "$work/chain" -legacy
export_to plain.p12 -inkey peer.key -in v1.crt -keypbe NONE -certpbe NONE
export_to openssl-trust.p12 -nokeys -in ca.crt

generate() {
  keytool -genkeypair -keystore "$1" -storetype "${1##*.}" -storepass of-the-store -keypass of-the-key \
    -alias own -dname CN=localhost -startdate 2020/01/01 -validity 40000 "${@:2}" 2>/dev/null
}
generate ec.jks -keyalg EC
generate p521.jks -keyalg EC -groupname secp521r1
generate dsa.jks -keyalg DSA -keysize 1024
generate ec.jceks -keyalg EC
generate keytool.p12 -keyalg RSA -storetype PKCS12
for type in jks:JKS p12:PKCS12; do
  keytool -importcert -noprompt -file ca.crt -keystore "trust.${type%:*}" -storetype "${type#*:}" -storepass of-the-store 2>/dev/null
done
rm ca.key other-p521.key impostor.crt impostor-p521.crt
