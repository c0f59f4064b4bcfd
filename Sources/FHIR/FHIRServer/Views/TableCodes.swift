import FHIRDatabase
import JSON
import Primitives

/// The results of `memberOf()` for one download. They are collected and looked up like `TablePatients`.
struct TableCodes: Sendable {
    /// With more, the next chunk starts afresh.
    private static let keptMax: Int = 10_000
    /// The values that one read of the base judges.
    private static let batchSize: Int = 1_000

    /// By value set, and then by the text of a value.
    private var known: [String: [Bytes: Bool?]] = [:]
    private(set) var missing: [String: [Bytes: JSONValue]] = [:]

    mutating func isMember(_ value: JSONValue, of valueSet: String) -> Bool? {
        // Texts and displays do not count, and would make many values distinct.
        let codings: [JSONValue] = (value["coding"]?.array ?? [value]).map {
            ["system": $0["system"] ?? .null, "code": $0["code"] ?? .null]
        }
        let bare: JSONValue = value.object == nil ? value : ["coding": .array(codings)]
        let text: Bytes = bare.serialized()
        if let result = known[valueSet]?[text] { return result }
        missing[valueSet, default: [:]][text] = bare
        return nil
    }

    mutating func trim() {
        if known.values.reduce(0, { $0 + $1.count }) > Self.keptMax { known = [:] }
    }

    mutating func lookUp(
        _ values: [String: [Bytes: JSONValue]], base: String, in service: FHIRService
    ) async throws {
        for (valueSet, byText) in values {
            let all: [(key: Bytes, value: JSONValue)] = Array(byText)
            for start in stride(from: 0, to: all.count, by: Self.batchSize) {
                let some = Array(all[start...].prefix(Self.batchSize))
                let found: [Bool?]
                do {
                    found = try await service.retryingForDownload {
                        try await service.db.withAuditedView(base: base) {
                            try $0.areMembers(some.map(\.value), of: valueSet)
                        }
                    }
                } catch let failure as FHIRFailure where failure.kind == .invalidRequest {
                    throw FHIRFailure(
                        422, .processing, "The view failed in memberOf(): \(failure.diagnostics)")
                }
                for (asked, result) in zip(some, found) {
                    known[valueSet, default: [:]][asked.key] = .some(result)
                }
            }
        }
    }
}
