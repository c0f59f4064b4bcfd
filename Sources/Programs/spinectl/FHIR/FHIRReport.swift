import FHIRTools
import Foundation
import Synchronization

/// Prints notices as they occur and progress once a second, and keeps totals for the summary.
final class FHIRReport: Sendable {
    struct Totals {
        var errors = 0
        var warnings = 0
        var skipped = 0
        /// The first `noticesMax` of each severity, for JSON output.
        var notices: [Notice] = []
    }

    private static let noticesMax = 1000

    private let state = Mutex(Totals())
    private let lastProgress = Mutex(ContinuousClock.now)
    private let write: @Sendable (String) -> Void

    init(write: @escaping @Sendable (String) -> Void = { complain($0) }) { self.write = write }

    var totals: Totals { state.withLock { $0 } }

    func add(_ notice: Notice) {
        state.withLock { totals in
            let counter: WritableKeyPath<Totals, Int> =
                switch notice.severity {
                case .error: \.errors
                case .warning: \.warnings
                case .skipped: \.skipped
                }
            totals[keyPath: counter] += 1
            if totals[keyPath: counter] <= Self.noticesMax { totals.notices.append(notice) }
            write(printable(notice.description))
        }
    }

    func progress(_ text: String) {
        lastProgress.withLock { last in
            guard ContinuousClock.now - last >= .seconds(1) else { return }
            last = .now
            complain(printable(text))
        }
    }
}

/// Escapes control characters, so that a file or a server cannot forge lines or drive the terminal.
func printable(_ text: String) -> String {
    text.unicodeScalars.map {
        $0.properties.generalCategory == .control ? $0.escaped(asASCII: true) : String($0)
    }.joined()
}
