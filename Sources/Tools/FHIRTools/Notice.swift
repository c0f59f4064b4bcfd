import Glibc

/// A failure that ends a command, or the reading of one file.
package struct ToolError: Error, CustomStringConvertible {
    package var description: String
    /// A write was sent and no response tells whether it was applied.
    package var isOutcomeUnknown = false
    /// A write went to a pipe that its reader has closed.
    package var isReaderGone = false

    init(_ description: String) { self.description = description }

    /// Appends the text of `errno`.
    static func system(_ action: @autoclosure () -> String) -> ToolError {
        let code = errno
        var error = ToolError("\(action()): \(String(cString: strerror(code)))")
        error.isReaderGone = code == EPIPE
        return error
    }
}

/// A position in the input.
struct Origin: Sendable {
    var file: String
    var line: Int?
    /// Index in `Bundle.entry`.
    var entry: Int?
}

/// A problem with a part of the input. The command goes on with the rest.
package struct Notice: Encodable, Sendable, CustomStringConvertible {
    package enum Severity: String, Encodable, Sendable { case error, warning, skipped }

    package var severity: Severity
    package var file: String
    package var line: Int?
    package var location: String?
    package var message: String

    init(_ severity: Severity, _ origin: Origin, location: String? = nil, _ message: String) {
        self.severity = severity
        file = origin.file
        line = origin.line
        self.location = location ?? origin.entry.map { "Bundle.entry[\($0)]" }
        self.message = message
    }

    package var description: String {
        let position = line.map { "\(file):\($0)" } ?? file
        return [position, severity.rawValue, location, message].compactMap { $0 }
            .joined(separator: ": ")
    }
}

package typealias NoticeHandler = @Sendable (Notice) -> Void
