package billingd;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** The text of a client's PEM files. The certificate and the key may be null. */
record Pems(String cacert, String cert, String key) {
    private static final Pattern PKCS8 =
            Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END PRIVATE KEY-----");

    /** Trusts only the given CAs. Refuses a key that does not belong to the certificate. */
    SSLContext context() throws GeneralSecurityException, IOException {
        KeyStore authorities = emptyStore();
        for (Certificate authority : certificates("cacert", cacert)) {
            authorities.setCertificateEntry("ca-" + authorities.size(), authority);
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(authorities);

        char[] noPassword = {};
        KeyStore identity = emptyStore();
        if (cert != null) {
            Certificate[] chain = certificates("cert", cert);
            identity.setKeyEntry("client", privateKey(chain[0].getPublicKey()), noPassword, chain);
        }
        var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        keys.init(identity, noPassword);

        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        return context;
    }

    private PrivateKey privateKey(PublicKey certified) throws GeneralSecurityException {
        Matcher pem = PKCS8.matcher(key);
        Arguments.require(
                pem.find(),
                "key must be PKCS #8 without a passphrase: use `openssl pkcs8 -topk8 -nocrypt`");
        var encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1)));
        String algorithm = certified.getAlgorithm();
        PrivateKey privateKey = KeyFactory.getInstance(algorithm).generatePrivate(encoded);

        // Java would accept a key that does not fit, and then fail each handshake.
        Signature signature = Signature.getInstance(switch (algorithm) {
            case "RSA" -> "SHA256withRSA";
            case "EC" -> "SHA256withECDSA";
            default -> algorithm;
        });
        signature.initSign(privateKey);
        signature.update(certified.getEncoded());
        byte[] signed = signature.sign();
        signature.initVerify(certified);
        signature.update(certified.getEncoded());
        Arguments.require(signature.verify(signed), "key does not belong to cert");
        return privateKey;
    }

    private static Certificate[] certificates(String name, String pem)
            throws GeneralSecurityException {
        Arguments.require(pem.contains("BEGIN CERTIFICATE"), name + " has no PEM certificate");
        return CertificateFactory.getInstance("X.509")
                .generateCertificates(
                        new ByteArrayInputStream(pem.getBytes(StandardCharsets.ISO_8859_1)))
                .toArray(Certificate[]::new);
    }

    private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    /** Leaves the key out. */
    @Override
    public String toString() {
        return "Pems";
    }
}
