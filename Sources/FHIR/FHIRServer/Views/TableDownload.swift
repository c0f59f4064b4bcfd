import FHIRDatabase
import FHIRPath
import FHIRSearch
import JSON
import Primitives
import ResourceLimits
import Synchronization
import Threading

/// The response with a view's rows. It reads the resources as an export's download does, so scopes, the policy and the
/// audit log apply before the view.
actor TableDownload {
    /// The slices that a member evaluates at a time. Further ones wait.
    private static let threads = AdmissionGate(capacity: 4, waitersMax: .max)
    /// The steps before the status is sent, unless `Table.sliceBytes` have been read or written by then.
    private static let firstStepsMax = 64

    private static let marker: Bytes = Bytes(DocumentMarker.url.utf8)

    private let request: FHIRRequest
    private let service: FHIRService
    private let export: TemporaryExport?
    private var table: Table
    private var file: ExportFile?
    private var unsent: Bytes
    private var isFinished = false
    /// The table's lines have markers in place of content that is in the bucket.
    private var hasMarkers: Bool
    /// Thrown once its OperationOutcome has been sent.
    private var failure: FHIRFailure?

    init(
        _ table: Table, from file: ExportFile?, _ request: FHIRRequest,
        _ service: FHIRService, ending export: TemporaryExport? = nil
    ) {
        var request = request
        request.body = .none
        self.request = request
        self.service = service
        self.export = export
        self.table = table
        self.file = file
        unsent = table.writer.start
        hasMarkers = table.lines[...].contains(run: Self.marker)
    }

    /// The first rows are produced now, while a failure can still have its status.
    func answer() async throws -> FHIRAnswer {
        for _ in 0..<Self.firstStepsMax
        where !isFinished && max(unsent.count, table.bytesRead) < Table.sliceBytes {
            try await MemoryCharge.scoped { @Sendable in try await advance() }
        }
        var answer = FHIRAnswer(status: 200)
        answer.stream = FHIRStream(
            contentType: table.writer.format.contentType,
            heldBytes: { await self.table.lines.count }, next: { try await self.next() })
        return answer
    }

    private func next() async throws -> Bytes? {
        if let failure { throw failure }
        do {
            while unsent.isEmpty, !isFinished {
                try await MemoryCharge.scoped { @Sendable in try await advance() }
                if let withheld = await service.audit?.flush(request, status: 200, isFirst: false) {
                    throw withheld
                }
            }
        } catch let cause as FHIRFailure {
            await fail(cause)
        }
        defer { unsent = [] }
        return unsent.isEmpty ? nil : unsent
    }

    /// The status has been sent, so the cause goes into a last line.
    private func fail(_ cause: FHIRFailure) async {
        // The cause may name a resource that has been read.
        let cause = await service.audit?.flush(request, status: 200, isFirst: false) ?? cause
        if cause.status != 404, cause.status != 422, !Task.isCancelled {
            service.settings.metrics.exportFailures.add()
        }
        let newline: Bytes = [UInt8(ascii: "\n")]
        unsent = table.writer.format == .json ? newline : []
        unsent += cause.operationOutcome.serialized() + newline
        (isFinished, failure) = (true, request.prefer.takesErrorLine ? nil : cause)
        await export?.end()
    }

    /// Reads a chunk if one is needed, and evaluates a slice.
    private func advance() async throws {
        try Task.checkCancellation()
        if table.needsLines, !table.isFull, var open = file, !open.isFinished {
            table.lines = try await service.nextChunk(of: &open)
            file = open
            hasMarkers = table.lines[...].contains(run: Self.marker)
            if hasMarkers {
                table.lines = try await service.db.withDocuments(table.lines, keepsMarkers: true)
                    .whole(service.db)
            }
        }
        if hasMarkers, table.view.readsContent { try await fetchContent() }
        var rest: UInt64 = 0
        if !table.needsLines, !table.isFull {
            var slice = try await Self.evaluate(table)
            while slice.table.lacksLookups {
                try Task.checkCancellation()
                var (patients, codes): (TablePatients, TableCodes) = (table.patients, table.codes)
                try await patients.lookUp(
                    slice.table.patients.missing, base: table.base, in: service)
                try await codes.lookUp(slice.table.codes.missing, base: table.base, in: service)
                (table.patients, table.codes) = (patients, codes)
                slice = try await Self.evaluate(table)
            }
            // A column has a whole Attachment, so the slice is evaluated again.
            if hasMarkers, slice.text[...].contains(run: Self.marker) {
                return try await fetchContent()
            }
            (table, rest) = (slice.table, slice.rest)
            unsent += slice.text
        }
        if table.isFull || table.needsLines && file?.isFinished != false {
            unsent += table.writer.end
            isFinished = true
            await export?.end()
        } else if rest > 0 {
            try await Task.sleep(for: .nanoseconds(rest))
        }
    }

    private func fetchContent() async throws {
        guard file != nil else {
            throw FHIRFailure(
                422, .required,
                "The view needs 'data', and a resource of the request has \(DocumentMarker.url) in its place. Send what a read returns"
            )
        }
        table.lines = try await service.db.withDocuments(table.unreadLines).whole(service.db)
        hasMarkers = false
    }

    /// Runs at a low priority.
    ///
    /// - Returns: also the nanoseconds to pause, which grow with the time that the slice waited for a processor.
    private static func evaluate(_ table: Table) async throws -> (
        table: Table, text: Bytes, rest: UInt64
    ) {
        _ = await threads.enter()
        defer { threads.leave() }
        return try await offload(isBackground: true) {
            let step = PatientStep()
            var table = table
            let text = try table.nextSlice()
            return (table, text, step.restDue)
        }
    }
}

/// An export that is cancelled when its one download ends, in whatever way.
final class TemporaryExport: Sendable {
    private let cancel: Mutex<(@Sendable () async -> Void)?>

    init(_ id: String, _ exports: Exports) {
        let context = FHIRContext { ($0.trace, $0.arrival, $0.loop) = (nil, nil, nil) }
        cancel = Mutex {
            // An export that cannot be cancelled now expires.
            _ = try? await context.run { try await exports.cancel(id) }
        }
    }

    /// Its own task is not cancelled with the request.
    @discardableResult private func startCancelling() -> Task<Void, Never>? {
        cancel.withLock { $0.take() }.map { work in Task.detached { await work() } }
    }

    func end() async { await startCancelling()?.value }

    deinit { startCancelling() }
}
