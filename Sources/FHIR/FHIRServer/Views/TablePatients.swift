import Cryptography
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import Primitives

/// The key of an extract's pseudonyms. The client sends it with each request for rows, and the server never keeps it, so
/// no other caller can have a pseudonym computed under it.
struct PseudonymKey: Sendable {
    static let header: String = "X-Pseudonym-Key"

    private let bytes: Bytes

    /// There are few NHS numbers, so a key that can be guessed would reveal them all.
    init(_ text: String) throws(FHIRFailure) {
        guard let bytes = Hex.decode(text.lowercased()), bytes.count == 32, Set(bytes).count > 16
        else {
            throw FHIRFailure(
                400, .value,
                "\(Self.header) takes 64 random hexadecimal digits, such as those of: openssl rand -hex 32"
            )
        }
        self.bytes = bytes
    }

    func pseudonym(of patient: CurrentPatient) throws -> String {
        let name: String =
            switch patient {
            case .number(let number): number
            case .id(let id): "Patient/\(id)"
            }
        return Hex.encode(try Crypto.hmacSHA256(key: bytes, Bytes(name.utf8)))
    }
}

/// The results of `getCurrentNhsNumber()` and `getPseudonym()` for one download. Rows are made without I/O, so a slice
/// collects the references that it lacks, and is evaluated again after their lookup.
struct TablePatients: Sendable {
    struct Names: Sendable {
        var number: String?
        var pseudonym: String?
    }

    /// With more, the next chunk starts afresh.
    private static let keptMax: Int = 10_000
    /// The references that one read of the base resolves.
    private static let batchSize: Int = 50

    var key: PseudonymKey?
    /// By the text of a Reference.
    private var known: [Bytes: Names] = [:]
    private(set) var missing: [Bytes: JSONValue] = [:]

    mutating func names(for reference: JSONValue) -> Names {
        let text: Bytes = reference.serialized()
        if let names = known[text] { return names }
        missing[text] = reference
        return Names()
    }

    mutating func trim() { if known.count > Self.keptMax { known = [:] } }

    mutating func lookUp(_ references: [Bytes: JSONValue], base: String, in service: FHIRService)
        async throws
    {
        let all: [(key: Bytes, value: JSONValue)] = Array(references)
        for start in stride(from: 0, to: all.count, by: Self.batchSize) {
            let some = Array(all[start...].prefix(Self.batchSize))
            let found: [CurrentPatient?] = try await service.retryingForDownload {
                try await service.db.withAuditedView(base: base) { view in
                    try some.map { try view.currentPatient(of: $0.value) }
                }
            }
            for (asked, patient) in zip(some, found) {
                var names = Names(pseudonym: try patient.flatMap { try key?.pseudonym(of: $0) })
                if case .number(let number)? = patient { names.number = number }
                known[asked.key] = names
            }
        }
    }

    /// Whether a cell has one of the NHS numbers that belong to its resource.
    ///
    /// - Parameter used: the results of the view's functions for the resource.
    static func revealNumber(_ cells: [JSONValue], of resource: JSONObject, used: [Names]) -> Bool {
        let mentions = PatientMentions(in: resource)
        let numbers: Set<String> = mentions.ids.union(mentions.numbers)
            .union(PatientMentions.numbers(of: resource)).union(used.compactMap(\.number))
            .filter { NHSNumber.isValid($0) }
        // The digits of a pseudonym may spell a number by chance.
        let pseudonyms = Set(used.compactMap(\.pseudonym))
        func reveals(_ cell: JSONValue) -> Bool {
            switch cell {
            case .string(let text), .number(let text):
                // A number is often printed as 999 000 2401, or with hyphens.
                let joined: Bytes = text.utf8.filter { $0 != 0x20 && $0 != 0x2D }
                return !pseudonyms.contains(text)
                    && numbers.contains { joined.firstRange(of: $0.utf8) != nil }
            case .array(let items): return items.contains(where: reveals)
            case .object(let object): return object.members.contains { reveals($0.value) }
            case .null, .bool: return false
            }
        }
        return cells.contains(where: reveals)
    }
}
