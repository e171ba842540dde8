#!/bin/sh
# Makes the stores in this directory the way Kafka operators do. They are test data and protect nothing.
# Needs keytool and OpenSSL 3.0; later versions no longer write version 1 certificates.
set -eu
cd "$(dirname "$0")"
rm -f ./*.jks ./*.p12 ./*.pem
days=36500

openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=test-ca -days $days
openssl req -newkey rsa:2048 -nodes -keyout v1.key -out v1.csr \
    -subj '/C=DE/O=Acme, Inc./CN=localhost/emailAddress=a@b'
# Unlike `openssl x509 -req`, this can set a start date, so that the tests do not depend on the clock.
mkdir ca && touch ca/index
printf '[ca]\ndatabase=ca/index\nserial=ca/serial\npolicy=any\n[any]\ncommonName=supplied\n' >ca/config
openssl ca -batch -config ca/config -name ca -cert ca.pem -keyfile ca.key -md sha256 -outdir ca -rand_serial \
    -preserveDN -notext -startdate 20000101000000Z -days $days -in v1.csr -out v1.crt

openssl rsa -in v1.key -traditional | cat - v1.crt >pkcs1.pem
openssl pkcs8 -topk8 -in v1.key -v2 aes256 -passout pass:key-secret | cat - v1.crt >aes.pem
openssl pkcs8 -topk8 -in v1.key -v1 PBE-SHA1-3DES -passout pass:key-secret | cat - v1.crt >3des.pem
openssl pkcs12 -export -in v1.crt -inkey v1.key -certfile ca.pem -name node -passout pass:store-secret -out key.p12
openssl pkcs12 -export -legacy -in v1.crt -inkey v1.key -passout pass:store-secret -out legacy.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:store-secret -out unmarked.p12

keytool -importkeystore -srckeystore key.p12 -srcstorepass store-secret -srcalias node \
    -destkeystore key.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret
keytool -importcert -noprompt -file ca.pem -keystore trust.jks -storetype JKS -storepass store-secret
keytool -importcert -noprompt -file ca.pem -keystore trust.p12 -storetype PKCS12 -storepass store-secret
rm -r ca ca.key v1.key v1.csr v1.crt
