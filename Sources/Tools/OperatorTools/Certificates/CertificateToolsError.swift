/// Why certificates were not created, and what to do.
package struct CertificateToolsError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String

    init(_ description: String) { self.description = description }
}
