/// The version of the programs. Every commit recompiles this target, so only executables import it.
package enum ProductVersion {
    /// Ends in `-dev`, except in the commit of a release (docs/internals/releasing.md).
    package static let number = "0.6.0-dev"

    /// Eight digits of the commit, and `-modified` if the sources differ from it; or `unknown`.
    package static var commit: String { stampedCommit() }
}
