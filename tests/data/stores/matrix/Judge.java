import java.io.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.spec.*;
import java.util.*;
import javax.crypto.spec.SecretKeySpec;
import javax.net.ssl.*;
import org.bouncycastle.jce.provider.BouncyCastleProvider;

/** Tries each form of generate.py in handshakes, with the key and trust managers that Kafka uses by default. */
public class Judge {
    static final char[] STORE = "store-secret".toCharArray(), KEY = "key-secret".toCharArray();

    public static void main(String[] arguments) throws Exception {
        makeStores();
        System.out.println("# name | key store | trust store | host | roles in which Java "
                + Runtime.version().feature() + " accepts it | principal");
        for (String line : Files.readAllLines(Path.of("forms"))) {
            String[] form = line.split(" \\| ");
            List<String> roles = new ArrayList<>();
            String principal = "-";
            for (String role : List.of("server-1.3", "server-1.2", "client-1.3", "client-1.2")) {
                try {
                    principal = meet(form, role);
                    roles.add(role);
                } catch (IOException | GeneralSecurityException | RuntimeException refused) {
                    System.err.println(form[0] + " " + role + ": " + refused);
                }
            }
            String verdict = roles.size() == 4 ? "all" : roles.isEmpty() ? "none" : String.join(" ", roles);
            System.out.println(line + " | " + verdict + " | " + principal);
        }
    }

    static String meet(String[] form, String role) throws Exception {
        boolean serves = role.startsWith("server");
        SSLContext holder = context(form[1], "root.crt"), peer = context("p256.key key-p256.crt", form[2]);
        SSLEngine server = (serves ? holder : peer).createSSLEngine();
        SSLEngine client = (serves ? peer : holder).createSSLEngine(serves ? form[3] : "localhost", 1);
        server.setUseClientMode(false);
        server.setNeedClientAuth(!serves);
        client.setUseClientMode(true);
        SSLParameters parameters = client.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("https");
        parameters.setProtocols(new String[] {"TLSv" + role.substring(7)});
        client.setSSLParameters(parameters);
        ByteBuffer up = ByteBuffer.allocate(1 << 16), down = ByteBuffer.allocate(1 << 16);
        client.beginHandshake();
        for (int round = 0; round < 30; round++) {
            step(client, down, up);
            step(server, up, down);
        }
        return (serves ? client : server).getSession().getPeerPrincipal().getName();
    }

    static void step(SSLEngine engine, ByteBuffer in, ByteBuffer out) throws SSLException {
        engine.unwrap(in.flip(), ByteBuffer.allocate(1 << 15));
        in.compact();
        for (Runnable task; (task = engine.getDelegatedTask()) != null; ) task.run();
        engine.wrap(ByteBuffer.allocate(0), out);
    }

    static SSLContext context(String keys, String trusted) throws Exception {
        KeyStore keyStore = keys.contains(" ") ? withKey(empty(KeyStore.getInstance("JKS")), keys, STORE) : open(keys);
        KeyManagerFactory keyManagers = KeyManagerFactory.getInstance("SunX509");
        keyManagers.init(keyStore, keys.contains("key-password") ? KEY : keys.contains("no-password") ? new char[0] : STORE);
        KeyStore trustStore = trusted.endsWith(".crt") ? trusting(empty(KeyStore.getInstance("JKS")), trusted) : open(trusted);
        TrustManagerFactory trustManagers = TrustManagerFactory.getInstance("PKIX");
        trustManagers.init(trustStore);
        SSLContext context = SSLContext.getInstance("TLS");
        KeyManager sender = new Sender((X509KeyManager) keyManagers.getKeyManagers()[0]);
        context.init(new KeyManager[] {sender}, trustManagers.getTrustManagers(), null);
        return context;
    }

    /** Sends its chain whatever issuers the server names, so that the verdict is the verifier's. */
    static class Sender extends X509ExtendedKeyManager {
        final X509KeyManager keys;

        Sender(X509KeyManager keys) { this.keys = keys; }
        public String chooseEngineClientAlias(String[] types, Principal[] issuers, SSLEngine engine) { return keys.chooseClientAlias(types, null, null); }
        public String chooseEngineServerAlias(String type, Principal[] issuers, SSLEngine engine) { return keys.chooseServerAlias(type, null, null); }
        public String chooseClientAlias(String[] types, Principal[] issuers, java.net.Socket socket) { return null; }
        public String chooseServerAlias(String type, Principal[] issuers, java.net.Socket socket) { return null; }
        public String[] getClientAliases(String type, Principal[] issuers) { return null; }
        public String[] getServerAliases(String type, Principal[] issuers) { return null; }
        public X509Certificate[] getCertificateChain(String alias) { return keys.getCertificateChain(alias); }
        public PrivateKey getPrivateKey(String alias) { return keys.getPrivateKey(alias); }
    }

    static void makeStores() throws Exception {
        String keys = "p256.key v1-below-mid.crt v1-below-mid-0.crt root.crt";
        for (String name : List.of("java.p12", "java.jks", "java.jceks", "key-password.p12", "key-password.jceks")) {
            KeyStore store = withKey(empty(ofType(name)), keys, name.startsWith("key") ? KEY : STORE);
            if (name.startsWith("java") && !name.endsWith("jks")) {
                for (String alias : List.of("a", "z")) store.setKeyEntry(alias, new SecretKeySpec(new byte[16], "AES"), STORE, null);
            }
            save(name.equals("java.p12") ? trusting(store, "root-expired.crt") : store, name, STORE);
        }
        for (String key : List.of("p384", "p521", "ed25519", "ed448")) {
            save(withKey(empty(ofType("jks")), key + ".key key-" + key + ".crt", STORE), "java-" + key + ".jks", STORE);
        }
        Provider castle = new BouncyCastleProvider();
        save(withKey(empty(KeyStore.getInstance("PKCS12", castle)), keys, STORE), "castle.p12", STORE);
        save(trusting(empty(KeyStore.getInstance("PKCS12", castle)), "root.crt"), "trust-castle.p12", STORE);
        System.setProperty("keystore.pkcs12.certProtectionAlgorithm", "NONE");
        for (String name : List.of("trust.jceks", "trust-no-password.jceks", "trust-no-password.p12")) {
            save(trusting(empty(ofType(name)), "root.crt"), name, STORE);
        }
    }

    static KeyStore ofType(String name) throws Exception {
        return KeyStore.getInstance(name.substring(name.lastIndexOf('.') + 1).replace("p12", "pkcs12"));
    }

    static KeyStore empty(KeyStore store) throws Exception {
        store.load(null, null);
        return store;
    }

    static KeyStore open(String name) throws Exception {
        KeyStore store = ofType(name);
        char[] none = name.startsWith("trust") ? null : new char[0];
        store.load(new ByteArrayInputStream(Files.readAllBytes(Path.of(name))), name.contains("no-password") ? none : STORE);
        return store;
    }

    static void save(KeyStore store, String name, char[] password) throws Exception {
        try (OutputStream file = new FileOutputStream(name)) {
            store.store(file, password);
        }
    }

    static KeyStore trusting(KeyStore store, String names) throws Exception {
        for (String name : names.split(" ")) store.setCertificateEntry(name, certificate(name));
        return store;
    }

    static KeyStore withKey(KeyStore store, String parts, char[] password) throws Exception {
        String[] names = parts.split(" ");
        X509Certificate[] chain = new X509Certificate[names.length - 1];
        for (int i = 1; i < names.length; i++) chain[i - 1] = certificate(names[i]);
        byte[] der = Base64.getMimeDecoder().decode(Files.readString(Path.of(names[0])).split("-----")[2]);
        KeyFactory factory = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
        PrivateKey key = factory.generatePrivate(new PKCS8EncodedKeySpec(der));
        // As keytool writes its own EC keys: without the public point.
        if (factory.getAlgorithm().equals("EC")) key = factory.generatePrivate(factory.getKeySpec(key, ECPrivateKeySpec.class));
        store.setKeyEntry("node", key, password, chain);
        return store;
    }

    static X509Certificate certificate(String name) throws Exception {
        InputStream bytes = new ByteArrayInputStream(Files.readAllBytes(Path.of(name)));
        return (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(bytes);
    }
}
