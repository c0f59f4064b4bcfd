import NIOCore

/// A finished span.
package struct TraceSpan: Sendable {
    package enum Value: Sendable {
        case text(String)
        case number(Int)
    }

    package var context: TraceContext
    package var parent: UInt64?
    package var name: String
    /// It covers a whole request, and not a step of one.
    package var isRequest: Bool
    package var start: NIODeadline
    package var end: NIODeadline
    package var attributes: [String: Value]
    /// nil unless the server failed.
    package var failure: String?
}
