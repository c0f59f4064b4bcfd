import FHIRCore
import FHIRDatabase
import JSON
import Primitives
import RecordModel
import ResourceLimits

extension FHIRService {
    /// FHIR R4 "RESTful API", batch and transaction: POST of a Bundle to the base.
    func bundle(_ request: FHIRRequest) async throws(FHIRFailure) -> FHIRAnswer {
        let bundle = try KeptResource.checked(try request.resource(), type: "Bundle")
        let kind = bundle["type"]?.string
        guard kind == "transaction" || kind == "batch" else {
            throw FHIRFailure(
                400, .value,
                "Bundle.type must be transaction or batch. To store another kind of Bundle, POST it to /Bundle",
                expression: "Bundle.type")
        }
        let sent = bundle["entry"] ?? []
        guard let entries = sent.array else {
            throw FHIRFailure(
                400, .structure, "Bundle.entry is not an array", expression: "Bundle.entry")
        }
        if entries.count > limits.bundleEntriesMax {
            throw FHIRFailure(
                413, .tooCostly,
                "The Bundle has \(entries.count) entries, and the limit is \(limits.bundleEntriesMax). Split it"
            )
        }
        let answers =
            kind == "transaction"
            ? try await transaction(entries, request) : await batch(entries, request)
        var body = JSONObject()
        body["resourceType"] = "Bundle"
        body["type"] = .string("\(kind ?? "")-response")
        // FHIR's JSON knows no empty arrays (R4 json.html).
        if !answers.isEmpty { body["entry"] = .array(answers) }
        return FHIRAnswer(status: 200, body: .object(body))
    }

    /// Each entry by itself, some at a time, in no order: what fails is told in its own answer.
    private func batch(_ sent: [JSONValue], _ request: FHIRRequest) async -> [JSONValue] {
        var provenance = request.provenance?.resource
        if case .success(let json)? = provenance,
            json.serialized().count * sent.count > limits.bodyBytesMax
        {
            provenance = .failure(
                FHIRFailure(
                    413, .tooCostly,
                    "Its copies exceed \(limits.bodyBytesMax) bytes. Split the batch"))
        }
        let entries = sent.enumerated().map { index, entry in
            Result { () throws(FHIRFailure) -> BundleEntry in
                var parsed = try BundleEntry(
                    entry, index: index, base: request.base, prefer: request.prefer)
                parsed.request.provenance = provenance.map {
                    SentProvenance($0, isRequired: request.prefer.isStrict)
                }
                parsed.request.mergeOverride = request.mergeOverride
                return parsed
            }
        }
        let names = EntryNames(entries.compactMap { try? $0.get() }.filter(\.createsResource))
        var answers = [JSONValue](repeating: .null, count: entries.count)
        var spending = EntrySpending()
        var reads: [(type: String, id: String)] = []
        for case .success(let entry) in entries where entry.request.method == .get {
            if case .instance(let type, let id) = entry.request.route { reads.append((type, id)) }
        }
        let readsAhead: Bool =
            reads.count == entries.count && reads.count > limits.batchConcurrencyMax
        await withTaskGroup(of: EntryResult.self) { group in
            var ahead: [Bytes: SealedRecord]?
            for index in entries.indices {
                if index >= limits.batchConcurrencyMax, let done = await group.next() {
                    answers[done.index] = done.answer
                    spending.add(done)
                }
                let skipped: EntryResult? = spending.skipping(index, limits)
                if readsAhead, skipped == nil, index % Database.readAheadMax == 0 {
                    ahead = await db.readAhead(reads[index...])
                }
                let known: [Bytes: SealedRecord]? = ahead
                group.addTask {
                    if let skipped {
                        skipped
                    } else {
                        await batchEntry(entries[index], index, names, readAhead: known)
                    }
                }
            }
            while let done = await group.next() { answers[done.index] = done.answer }
        }
        return answers
    }

    private func batchEntry(
        _ parsed: Result<BundleEntry, FHIRFailure>, _ index: Int, _ names: EntryNames,
        readAhead: [Bytes: SealedRecord]?
    ) async -> EntryResult {
        do throws(FHIRFailure) {
            var entry: BundleEntry = try parsed.get()
            entry.request.readAhead = readAhead
            try names.checkIndependent(entry)
            return await answer(entry, keptIn: MemoryCharge.current)
        } catch {
            return EntryResult(index: index, answer: BundleEntry.response(error))
        }
    }

    /// One entry performed by itself. Writes show their resource only when asked to.
    ///
    /// - Parameter kept: gets the memory of the response. What else the entry has used is released.
    func answer(_ entry: BundleEntry, keptIn kept: MemoryCharge?) async -> EntryResult {
        let part: MemoryCharge? = MemoryCharge.part()
        defer { part?.end() }
        do {
            try db.checkWork()
            let answer = try await FHIRContext { $0.memory = part }.run {
                try await perform(entry.request)
            }
            if answer.stream != nil {
                throw FHIRFailure(
                    400, .notSupported, "This response is a stream, which a Bundle cannot hold")
            }
            let withBody =
                entry.isRead || entry.request.route.operation != nil
                || entry.request.prefer.returning == .representation
            let response = BundleEntry.response(
                answer, base: entry.request.base, withBody: withBody)
            if let part, let kept {
                // The response to a write is the only record of its outcome.
                let bytes: Int = response.responseBytes
                try await part.retrying { part.resize(to: bytes, force: !entry.isRead) }
                part.move(to: kept)
            }
            return EntryResult(index: entry.index, answer: response, bytesRead: answer.bytesRead)
        } catch {
            let failure = FHIRFailure(wrapping: error)
            audit?.noteFailure(failure, ofEntry: entry.request)
            return EntryResult(
                index: entry.index, answer: BundleEntry.response(failure.at(entry: entry.index)),
                refusal: failure.cause == .memory ? failure : nil)
        }
    }
}

struct EntryResult {
    var index: Int
    var answer: JSONValue
    var bytesRead: Int = 0
    /// Set if it has failed for lack of memory.
    var refusal: FHIRFailure?
}

/// What the entries of a bundle have taken so far. Once that is too much, the client asks again for the rest.
struct EntrySpending {
    private var bytesRead: Int = 0
    private var refusal: FHIRFailure?

    mutating func add(_ done: EntryResult) {
        (bytesRead, refusal) = (bytesRead + done.bytesRead, refusal ?? done.refusal)
    }

    /// nil if the entry may be performed.
    func skipping(_ index: Int, _ limits: FHIRLimits) -> EntryResult? {
        guard refusal != nil || bytesRead > limits.batchReadBytesMax else { return nil }
        let failure: FHIRFailure =
            refusal
            ?? FHIRFailure(
                413, .tooCostly,
                "This entry was skipped because earlier entries read more than \(limits.batchReadBytesMax) bytes. Send it in another request"
            )
        return EntryResult(index: index, answer: BundleEntry.response(failure.at(entry: index)))
    }
}

extension JSONValue {
    /// About the memory of the tree, of its text, and of the copy of that which is sent.
    fileprivate var responseBytes: Int {
        switch self {
        case .object(let object):
            object.members.reduce(64) { $0 + 2 * $1.name.utf8.count + 24 + $1.value.responseBytes }
        case .array(let values): values.reduce(64) { $0 + $1.responseBytes }
        case .string(let text), .number(let text): 32 + 3 * text.utf8.count
        case .bool, .null: 32
        }
    }
}
