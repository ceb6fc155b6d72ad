//! Broker keys: who may do what, TLS and delegation tokens.

use super::prelude::*;

keys! {
    "authorizer.class.name" String "" [Any] Low ReadOnly
        "Switches ACLs on." Partly("Ottla has only org.apache.kafka.metadata.authorizer.StandardAuthorizer.");
    hidden "super.users" String "" [Any] High ReadOnly
        "Principals that may do everything, separated by semicolons: User:admin;User:node." Implemented;
    hidden "allow.everyone.if.no.acl.found" Boolean "false" [Any] High ReadOnly
        "Whether everybody may use a resource that has no ACL." Implemented;
    hidden "ottla.security.strict" Boolean "false" [Any] High ReadOnly
        "Whether the node refuses to start if a listener on the network lacks authentication, TLS or ACLs, or if everybody can read its secrets." Implemented;
    "principal.builder.class" Class "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder" [Any] Medium PerBroker
        "The Java class that says who a connection belongs to." Refused(JVM);
    "security.providers" String null [Any] Low ReadOnly
        "Java classes that provide cryptography." Refused(JVM);
    "delegation.token.secret.key" Password null [Any] Medium ReadOnly
        "The key with which delegation tokens are signed." Implemented;
    "delegation.token.expiry.check.interval.ms" Long "3600000" [AtLeast(1)] Low ReadOnly
        "How often old delegation tokens are removed." NoEffect("Expired tokens are ignored at once, and removed when another is created.");
    "delegation.token.expiry.time.ms" Long "86400000" [AtLeast(1)] Medium ReadOnly
        "How long a delegation token lives unless renewed." Implemented;
    "delegation.token.max.lifetime.ms" Long "604800000" [AtLeast(1)] Medium ReadOnly
        "How long a delegation token can be renewed for." Implemented;
    "ssl.allow.dn.changes" Boolean "false" [Any] Low ReadOnly
        "Whether a new certificate may carry another distinguished name." NoEffect("Ottla takes whichever certificate is in the file.");
    "ssl.allow.san.changes" Boolean "false" [Any] Low ReadOnly
        "Whether a new certificate may carry other alternative names." NoEffect("Ottla takes whichever certificate is in the file.");
    "ssl.cipher.suites" List "" [Any] Medium ReadOnly
        "The TLS cipher suites offered." Implemented;
    "ssl.client.auth" String "none" [OneOf(&["required", "requested", "none"])] Medium ReadOnly
        "Whether TLS clients must show a certificate." Implemented;
    "ssl.enabled.protocols" List "TLSv1.2,TLSv1.3" [Any] Medium ReadOnly
        "The TLS versions offered." Implemented;
    "ssl.endpoint.identification.algorithm" String "https" [Any] Low ReadOnly
        "How a server's name is checked against its certificate." Implemented;
    "ssl.engine.factory.class" Class null [Any] Low PerBroker
        "The Java class that makes TLS engines." Refused(JVM);
    "ssl.key.password" Password null [Any] Medium ReadOnly
        "The password of the private key." Implemented;
    "ssl.keymanager.algorithm" String "SunX509" [Any] Medium PerBroker
        "The Java name of the key manager." NoEffect("Ottla uses the first key of the key store.");
    "ssl.keystore.certificate.chain" Password null [Any] Medium ReadOnly
        "The certificate chain, as PEM." Implemented;
    "ssl.keystore.key" Password null [Any] Medium ReadOnly
        "The private key, as PEM." Implemented;
    "ssl.keystore.location" String null [Any] Medium ReadOnly
        "The file with key and certificates." Implemented;
    "ssl.keystore.password" Password null [Any] Medium ReadOnly
        "The password of that file." Implemented;
    "ssl.keystore.type" String "JKS" [Any] Medium ReadOnly
        "The format of that file. Ottla recognises PEM, JKS and PKCS12 by the content, whatever this says." Implemented;
    "ssl.principal.mapping.rules" String "DEFAULT" [Any] Low ReadOnly
        "How a certificate's name becomes a principal." Implemented;
    "ssl.protocol" String "TLSv1.3" [Any] Medium PerBroker
        "The TLS version preferred." NoEffect("Ottla prefers the newest of ssl.enabled.protocols.");
    "ssl.provider" String null [Any] Medium PerBroker
        "The Java security provider for TLS." Refused(JVM);
    "ssl.secure.random.implementation" String null [Any] Low PerBroker
        "The Java generator of random numbers for TLS." NoEffect("Ottla uses that of the operating system.");
    "ssl.trustmanager.algorithm" String "PKIX" [Any] Medium PerBroker
        "The Java name of the trust manager." Refused(JVM);
    "ssl.truststore.certificates" Password null [Any] Medium ReadOnly
        "Trusted certificates, as PEM." Implemented;
    "ssl.truststore.location" String null [Any] Medium ReadOnly
        "The file with trusted certificates." Implemented;
    "ssl.truststore.password" Password null [Any] Medium ReadOnly
        "The password of that file." Implemented;
    "ssl.truststore.type" String "JKS" [Any] Medium ReadOnly
        "The format of that file. Ottla recognises PEM, JKS and PKCS12 by the content, whatever this says." Implemented;
}
