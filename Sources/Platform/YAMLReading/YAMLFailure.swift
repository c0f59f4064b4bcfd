/// Why a YAML file was rejected.
package struct YAMLFailure: Error, Hashable, CustomStringConvertible {
    /// From 1. `nil` if the failure concerns the whole file.
    package let line: Int?
    package let reason: String

    package var description: String { line.map { "line \($0): \(reason)" } ?? reason }
}
