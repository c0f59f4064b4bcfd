import Primitives
import RecordModel

/// The result of a read, with the size that counts towards the memory budget.
protocol ReadResult: Sendable {
    var valueBytes: Int { get }
}

extension Record: ReadResult {
    var valueBytes: Int { value.count }
}

extension RecordVersion: ReadResult {
    var valueBytes: Int {
        if case .put(let record) = kind { record.valueBytes } else { 0 }
    }
}

extension QueryResult: ReadResult {
    var valueBytes: Int { records.valueBytes }
}

extension RangeResult: ReadResult {
    var valueBytes: Int { records.valueBytes }
}

extension Optional: ReadResult where Wrapped: ReadResult {
    var valueBytes: Int { self?.valueBytes ?? 0 }
}

extension Array: ReadResult where Element: ReadResult {
    var valueBytes: Int { reduce(0) { $0 + $1.valueBytes } }
}
