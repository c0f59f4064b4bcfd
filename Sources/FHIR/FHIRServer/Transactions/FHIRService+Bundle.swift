import FHIRCore
import FHIRDatabase
import JSON
import RecordModel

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
        var bytesRead = 0
        await withTaskGroup(of: (index: Int, answer: JSONValue, bytesRead: Int).self) { group in
            var next = 0
            while next < min(limits.batchConcurrencyMax, entries.count) {
                let index = next
                group.addTask { await batchEntry(entries[index], index, names) }
                next += 1
            }
            while let done = await group.next() {
                answers[done.index] = done.answer
                bytesRead += done.bytesRead
                guard next < entries.count else { continue }
                let index = next
                let isSpent = bytesRead > limits.batchReadBytesMax
                group.addTask {
                    isSpent ? spentEntry(index) : await batchEntry(entries[index], index, names)
                }
                next += 1
            }
        }
        return answers
    }

    private func batchEntry(
        _ parsed: Result<BundleEntry, FHIRFailure>, _ index: Int, _ names: EntryNames
    ) async -> (index: Int, answer: JSONValue, bytesRead: Int) {
        do throws(FHIRFailure) {
            let entry = try parsed.get()
            try names.checkIndependent(entry)
            return await answer(entry)
        } catch {
            return (index, BundleEntry.response(error), 0)
        }
    }

    /// What was read so far would not fit the answer: the client asks again for the rest.
    func spentEntry(_ index: Int) -> (index: Int, answer: JSONValue, bytesRead: Int) {
        let failure = FHIRFailure(
            413, .tooCostly,
            "This entry was skipped because earlier entries read more than \(limits.batchReadBytesMax) bytes. Send it in another request"
        )
        return (index, BundleEntry.response(failure.at(entry: index)), 0)
    }

    /// One entry performed by itself. Writes show their resource only when asked to.
    func answer(
        _ entry: BundleEntry
    ) async -> (index: Int, answer: JSONValue, bytesRead: Int) {
        do throws(FHIRFailure) {
            try db.checkWork()
            let answer = try await perform(entry.request)
            if answer.stream != nil {
                throw FHIRFailure(
                    400, .notSupported, "This response is a stream, which a Bundle cannot hold")
            }
            let withBody =
                entry.isRead || entry.request.route.operation != nil
                || entry.request.prefer.returning == .representation
            return (
                entry.index,
                BundleEntry.response(answer, base: entry.request.base, withBody: withBody),
                answer.bytesRead
            )
        } catch {
            audit?.noteFailure(error, ofEntry: entry.request)
            return (entry.index, BundleEntry.response(error.at(entry: entry.index)), 0)
        }
    }
}
