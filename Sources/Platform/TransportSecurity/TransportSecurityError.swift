/// What is wrong with a certificate, a key or a list of authorities, and what to do.
package struct TransportSecurityError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}
