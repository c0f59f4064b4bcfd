import JSON

/// Why a patch was rejected. The message never quotes a value of the resource.
package struct PatchError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The patch is wrong for any resource (HTTP 400).
        case malformed
        /// The patch does not fit this resource (HTTP 422).
        case notApplicable
        /// A JSON Patch `test` did not match (HTTP 409).
        case testFailed
        /// One of `PatchLimits` was exceeded.
        case tooCostly
    }

    package var kind: Kind
    /// Begins with the index of the operation, counted from 0, if one operation is the cause.
    package var message: String

    package var description: String { message }

    init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    func inOperation(_ index: Int) -> Self { Self(kind, "operation \(index): \(message)") }
}

/// Bounds on a patch. Exceeding one throws an error of kind `tooCostly`.
package enum PatchLimits {
    package static let operationsMax = 1_000
    /// The nesting of the result, which must be parsed again after it is stored.
    package static let depthMax = JSONParser.depthMax
    /// Levels of `part` inside one operation of a FHIRPath Patch.
    package static let partDepthMax = 24
    /// The approximate JSON size of all that `copy` operations duplicate. Other operations add
    /// only what the patch itself contains.
    package static let copiedBytesMax = 4 << 20
    /// The work for one patch, in JSON values visited or FHIRPath steps. The operations of a
    /// FHIRPath Patch get equal shares.
    package static let stepsMax = 10_000_000

    static func check(operations count: Int) throws(PatchError) {
        guard count <= operationsMax else {
            throw PatchError(
                .tooCostly, "the patch has \(count) operations; the limit is \(operationsMax)")
        }
    }

    static func check(depth: Int) throws(PatchError) {
        guard depth <= depthMax else {
            throw PatchError(.tooCostly, "the nesting exceeds the limit of \(depthMax) levels")
        }
    }
}

/// Text from the patch, cut short and in printable ASCII, for a message.
func quoted(_ text: String) -> String {
    let bytesMax = 200
    let printable = text.utf8.prefix(bytesMax).map { (0x20..<0x7F).contains($0) ? $0 : 0x3F }
    return
        "'\(String(decoding: printable, as: UTF8.self))\(text.utf8.count > bytesMax ? "..." : "")'"
}
