import FHIRDatabase
import FHIRSearch
import JSON
import NHSRecords
import Primitives

/// Work on the exceptions that runs in another base or partition (docs/formats/peer-protocol.md, "Partition calls").
struct ExceptionRequest: PartitionWork {
    enum Verb: String, Sendable {
        /// Updates the prescriptions of the NHS numbers. Replies whether there are any.
        case patients
        /// Replies with the number of one patient's prescriptions that PDS keeps from a pharmacy.
        case affected
        /// Makes a partition review all its open prescriptions. Replies whether it has any prescriptions.
        case sweep
        /// Replies whether a partition's keeper has caught up.
        case status
        /// Takes a list's prefix and the start of a page. Replies with its keys.
        case rows
        /// Replies whether a list's prefix has a key. The read may be stale.
        case hasRows
        /// Stores events in the base of the subscriptions.
        case publish
    }

    static let number: Int = 50
    /// Of one reply to `rows`.
    static let rowsMax = 500

    let verb: Verb
    let arguments: [JSONValue]

    init(_ verb: Verb, _ arguments: [JSONValue] = []) {
        (self.verb, self.arguments) = (verb, arguments)
    }

    init(_ verb: Verb, keys: Bytes...) {
        self.init(verb, keys.map { .string(Hex.encode($0)) })
    }

    init(from wire: inout ByteReader) throws {
        guard let all = try JSONParser.parse(Bytes(wire.readLengthPrefixed("request"))).array,
            let verb = all.first?.string.flatMap(Verb.init)
        else { throw FHIRFailure(.fault, .exception, "Another member has sent an unknown request") }
        self.init(verb, Array(all.dropFirst()))
    }

    func write(to wire: inout ByteWriter) {
        wire.writeLengthPrefixed(JSONValue.array([.string(verb.rawValue)] + arguments).serialized())
    }

    static func write(_ replies: [JSONValue], to wire: inout ByteWriter) {
        wire.writeVarint(UInt64(replies.count))
        for reply in replies { wire.writeLengthPrefixed(reply.serialized()) }
    }

    static func reply(from wire: inout ByteReader) throws -> [JSONValue] {
        try (0..<wire.readCount("replies")).map { _ in
            try JSONParser.parse(Bytes(wire.readLengthPrefixed("reply")))
        }
    }

    static func keys(in values: [JSONValue]) -> [Bytes] {
        values.compactMap { $0.string.flatMap(Hex.decode) }
    }

    /// - Returns: one reply, or that of each partition.
    @discardableResult
    func send(to service: RecordOwner = NHSService.eps, by caller: ServiceCaller) async throws
        -> [JSONValue]
    {
        try await caller.run(
            self, inBaseOf: service, inEachPartition: verb == .sweep || verb == .status)
    }
}
