/// What a request presents to identify its user. A token takes precedence over a certificate, as in etcd.
package enum Credentials: Sendable, CustomStringConvertible {
    case missing
    case token(String)
    /// The common name of a verified client certificate.
    case certificate(String)
    /// The identity of an admitted request, on whose behalf this process makes another.
    case forwarded(String)

    /// Never the token.
    package var description: String { "credentials" }
}
