import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// One call of `spine.v1.Records/Pipeline`. What a message holds goes on together: its writes to
/// consensus at once, its gets to one reader of the state. Answers wait for the event loop to come
/// round, and leave in one message with all that are ready by then. No operation has a task, or a hop of
/// its own.
///
/// A client that does not take its answers is not read any more, and records are not read for it: writes
/// that were taken are answered regardless, with a few bytes each.
///
/// Invariants:
/// 1. Every operation taken is counted in `open` until its answer has been handed to `writer`.
/// 2. `isPaused`, and the end, change on the event loop only, together with the connection's own state.
final class PipelineStream: DrainingStream, RequestStream {
    /// An operation on its way to its answer.
    struct Ticket: Sendable {
        /// The client's.
        var number: UInt64
        /// What it counts for in `RequestLimits.pipelineBytes`.
        var bytes: Int
        var received: NIODeadline
    }

    struct Get: Sendable {
        var ticket: Ticket
        var asked: RecordsService.AskedRecord
    }

    /// Gets that may be answered by one reader.
    struct Reads: Sendable {
        var consistency: ReadConsistency
        /// Authorized for each of the gets.
        var context: RequestContext
        var gets: ArraySlice<Get>
    }

    private enum Answer: Sendable {
        case write(Ticket, Result<CommandOutcome, NodeError>)
        case refused(Ticket, EtcdError)
    }

    private struct State {
        /// Operations without an answer.
        var open = 0
        var openBytes = 0
        var ready: [Answer] = []
        /// The event loop will come round for what is ready.
        var isScheduled = false
        /// It will do so after `linger`.
        var isLingering = false
        /// Until the client has taken what was written.
        var waitingReads: [Reads] = []
        var isPaused = false
        var clientIsDone = false
        /// Set when the stream takes no more.
        var ending: EtcdError?
        var hasEnded = false

        var isFull: Bool {
            open >= RequestLimits.pipelineOperations || openBytes >= RequestLimits.pipelineBytes
        }
        var hasRoom: Bool {
            open <= RequestLimits.pipelineOperations / 2
                && openBytes <= RequestLimits.pipelineBytes / 2
        }
    }

    /// How long a write's result waits for the other writes of its request message. They are usually applied in one
    /// batch, and an event loop that woke for each would send them one by one.
    private static let linger = TimeAmount.milliseconds(1)

    private final class Countdown: Sendable {
        private let remaining: Atomic<Int>
        init(_ count: Int) { remaining = Atomic(count) }
        /// - Returns: whether any remain.
        func decrement() -> Bool { remaining.subtract(1, ordering: .relaxed).newValue > 0 }
    }

    private let service: RecordsService
    private let context: RequestContext
    private let writer: RPCStreamWriter
    private let eventLoop: any EventLoop
    private let state = Mutex(State())

    private var store: any Store { service.store }

    init(
        service: RecordsService, context: RequestContext, writer: RPCStreamWriter,
        eventLoop: any EventLoop
    ) {
        self.service = service
        self.context = context
        self.writer = writer
        self.eventLoop = eventLoop
    }

    // MARK: What the client does, on the event loop

    func received(message: ByteBuffer) {
        // The end may still be on its way when more comes.
        if state.withLock(\.hasEnded) { return }
        let bytes = Array(buffer: message)
        guard NestedMessages.pipelineRequest.areAtMost(RequestLimits.nestedMessages, in: bytes)
        else {
            return end(.streamMessageTooMuch)
        }
        let request: Spine_V1_PipelineRequest
        do {
            request = try Spine_V1_PipelineRequest(serializedBytes: bytes)
        } catch {
            return end(.undecodable("not a \(Spine_V1_PipelineRequest.protoMessageName)"))
        }
        // Each of them would be answered with why it is refused.
        guard request.operations.count <= RequestLimits.refusedOperations else {
            return end(.streamMessageTooMuch)
        }
        let sorted = SortedOperations(request.operations, service, context)
        let mustPause = state.withLock { state in
            state.open += request.operations.count
            state.openBytes += sorted.bytes
            guard !state.isPaused, state.isFull || !writer.isWritable else { return false }
            state.isPaused = true
            return true
        }
        if mustPause { writer.pauseReading() }
        for reads in sorted.reads { read(reads) }
        let pending = Countdown(sorted.writes.count)
        store.submit(
            together: sorted.writes.map { ticket, body in
                (
                    body: body,
                    completion: {
                        self.answered(.write(ticket, $0), expectsMore: pending.decrement())
                    }
                )
            }, context)
        for (ticket, error) in sorted.refused { answered(.refused(ticket, error)) }
    }

    func receivedHalfClose() {
        state.withLock { $0.clientIsDone = true }
        look()
    }

    func becameWritable() {
        let waiting = state.withLock { state in
            defer { state.waitingReads = [] }
            return state.waitingReads
        }
        for reads in waiting { read(reads) }
        look()
    }

    func cancelled() { close() }

    private func end(_ error: EtcdError) {
        writer.finish(RPCStatus(error))
        close()
    }

    private func close() {
        // Released outside the lock.
        let dropped = state.withLock { state in
            state.hasEnded = true
            defer { (state.ready, state.waitingReads) = ([], []) }
            return (state.ready, state.waitingReads)
        }
        _ = dropped
        store.remove(stream: self, context)
    }

    /// Whether there is room again, or nothing left to do.
    private func look() {
        enum Step { case none, resume, finish, stop(EtcdError) }
        let isWritable = writer.isWritable
        let step = state.withLock { state -> Step in
            if state.hasEnded { return .none }
            if state.open == 0, let ending = state.ending { return .stop(ending) }
            if state.open == 0, state.clientIsDone { return .finish }
            guard state.isPaused, state.ending == nil, state.hasRoom, isWritable else {
                return .none
            }
            state.isPaused = false
            return .resume
        }
        switch step {
        case .none: break
        case .resume: writer.resumeReading()
        case .finish:
            writer.finish()
            close()
        case .stop(let ending): end(ending)
        }
    }

    // MARK: What the node does, on any thread

    func stop() { stop(with: .takesNoMore) }

    func stop(with error: EtcdError) {
        eventLoop.execute { [self] in
            let mustPause = state.withLock { state in
                state.ending = error
                defer { state.isPaused = true }
                return !state.isPaused && !state.hasEnded
            }
            if mustPause { writer.pauseReading() }
            look()
        }
    }

    private func answered(_ answer: Answer, expectsMore: Bool = false) {
        let mustSchedule = state.withLock { state in
            if state.hasEnded { return false }
            state.ready.append(answer)
            if state.isScheduled || expectsMore && state.isLingering { return false }
            if expectsMore { state.isLingering = true } else { state.isScheduled = true }
            return true
        }
        guard mustSchedule else { return }
        guard expectsMore else { return eventLoop.execute { self.sendReady() } }
        eventLoop.scheduleTask(in: Self.linger) { [self] in
            state.withLock { $0.isLingering = false }
            sendReady()
        }
    }

    private func sendReady() {
        let ready = state.withLock { state in
            state.isScheduled = false
            defer { state.ready = [] }
            return state.ready
        }
        var sheaf = AnswerSheaf()
        for answer in ready {
            switch answer {
            case .write(let ticket, let result):
                do throws(EtcdError) {
                    add(.write(try Spine_V1_WriteResponse(result)), ticket, to: &sheaf)
                } catch {
                    add(error.onThePipeline, ticket, to: &sheaf)
                }
            case .refused(let ticket, let error):
                add(error.onThePipeline, ticket, to: &sheaf)
            }
        }
        send(&sheaf)
        look()
    }

    private func read(_ reads: Reads) {
        store.read(consistency: reads.consistency, reads.context) { [self] result in
            switch result {
            case .success(let (reader, staleness)): answer(reads, reader, staleness)
            case .failure(let error):
                for get in reads.gets { answered(.refused(get.ticket, EtcdError(error))) }
            }
        }
    }

    /// On a reading thread. No more is read than the client takes: the rest is read anew when it does.
    private func answer(_ reads: Reads, _ reader: RecordReader, _ staleness: Duration?) {
        var rest = reads
        var sheaf = AnswerSheaf()
        while let get = rest.gets.first {
            if sheaf.isEmpty, !writer.isWritable {
                park(rest)
                break
            }
            rest.gets = rest.gets.dropFirst()
            do throws(RecordReadFailure) {
                add(.get(try get.asked.answer(reader, staleness)), get.ticket, to: &sheaf)
            } catch {
                let answer =
                    if case .refused(let refusal) = error {
                        EtcdError(reading: refusal)
                    } else {
                        EtcdError(store.failed(error, of: reader))
                    }
                add(answer.onThePipeline, get.ticket, to: &sheaf)
            }
        }
        send(&sheaf)
        let isAwaited = state.withLock { $0.isPaused || $0.clientIsDone || $0.ending != nil }
        if isAwaited { eventLoop.execute { self.look() } }
    }

    private func park(_ reads: Reads) {
        state.withLock { state in
            if !state.hasEnded { state.waitingReads.append(reads) }
        }
        // It may have been taken meanwhile, and nobody will say so again.
        if writer.isWritable { eventLoop.execute { self.becameWritable() } }
    }

    /// Sends what is there when this one would make it too large, and this one when it is.
    private func add(
        _ result: Spine_V1_PipelineResult.OneOf_Result, _ ticket: Ticket,
        to sheaf: inout AnswerSheaf
    ) {
        context.log(result, since: ticket.received)
        if !sheaf.hasRoom(for: result) { send(&sheaf) }
        sheaf.add(ticket, result)
        if sheaf.isFull { send(&sheaf) }
    }

    private func send(_ sheaf: inout AnswerSheaf) {
        if sheaf.isEmpty { return }
        let sent = sheaf
        sheaf = AnswerSheaf()
        do {
            let bytes: [UInt8] = try sent.response.serializedBytes()
            writer.write(ByteBuffer(bytes: bytes))
        } catch {
            return end(.storage("failed to encode a response"))
        }
        state.withLock { state in
            state.open -= sent.response.results.count
            state.openBytes -= sent.askedBytes
        }
    }
}

/// Answers that leave in one message.
private struct AnswerSheaf {
    /// One that is larger is a message of its own.
    private static let bytesMax = 1 << 20

    private(set) var response = Spine_V1_PipelineResponse()
    /// What their operations counted for.
    private(set) var askedBytes = 0
    private var bytes = 0

    var isEmpty: Bool { response.results.isEmpty }
    var isFull: Bool { bytes >= Self.bytesMax }

    func hasRoom(for result: Spine_V1_PipelineResult.OneOf_Result) -> Bool {
        isEmpty || bytes + result.bytes <= Self.bytesMax
    }

    mutating func add(
        _ ticket: PipelineStream.Ticket, _ result: Spine_V1_PipelineResult.OneOf_Result
    ) {
        bytes += result.bytes
        askedBytes += ticket.bytes
        var answer = Spine_V1_PipelineResult()
        answer.number = ticket.number
        answer.result = result
        response.results.append(answer)
    }
}

extension Spine_V1_PipelineResult.OneOf_Result {
    /// On the wire, about.
    fileprivate var bytes: Int {
        switch self {
        case .get(let answer):
            answer.record.terms.reduce(64 + answer.record.key.count + answer.record.value.count) {
                $0 + 16 + $1.name.count + $1.value.count
            }
        case .write(let answer): 64 + 32 * answer.results.count
        case .error(let error):
            20 + error.message.utf8.count + error.detail.utf8.count + error.cause.utf8.count
        }
    }
}

extension EtcdError {
    fileprivate var onThePipeline: Spine_V1_PipelineResult.OneOf_Result {
        var wire = Spine_V1_OperationError()
        wire.code = Int32(code)
        wire.message = message
        wire.detail = detail ?? ""
        wire.cause = cause?.rawValue ?? ""
        return .error(wire)
    }
}

/// The operations of one message, by what is done with them.
private struct SortedOperations {
    var reads: [PipelineStream.Reads] = []
    var writes: [(PipelineStream.Ticket, Command.Body)] = []
    var refused: [(PipelineStream.Ticket, EtcdError)] = []
    var bytes = 0

    init(
        _ operations: [Spine_V1_PipelineOperation], _ service: RecordsService,
        _ context: RequestContext
    ) {
        let now = NIODeadline.now()
        for (place, operation) in operations.enumerated() {
            let ticket = PipelineStream.Ticket(
                number: operation.number, bytes: operation.countedBytes, received: now)
            bytes += ticket.bytes
            do throws(EtcdError) {
                guard place < RecordLimits.operationsMax else {
                    throw .notApplied(
                        "a message may have at most \(RecordLimits.operationsMax) "
                            + "operations; send the rest in another message", code: 8)
                }
                switch operation.operation {
                case .get(let wire): try add(wire, ticket, service.store, context)
                case .write(let wire):
                    try context.keyspace.checkWritable()
                    writes.append((ticket, try service.command(of: wire)))
                case nil:
                    throw .malformed(
                        "an operation is empty, or this release does not support it")
                }
            } catch {
                refused.append((ticket, error))
            }
        }
    }

    private mutating func add(
        _ wire: Spine_V1_GetRequest, _ ticket: PipelineStream.Ticket, _ store: any Store,
        _ context: RequestContext
    ) throws(EtcdError) {
        let asked = try RecordsService.AskedRecord(wire)
        let consistency = try ReadConsistency(wire.serializable, wire.maxStalenessMilliseconds)
        let context = try store.authorize(reading: [.key(asked.key)], context)
        let get = PipelineStream.Get(ticket: ticket, asked: asked)
        // Nearly always there is one kind.
        if let place = reads.firstIndex(where: { $0.consistency == consistency }) {
            reads[place].gets.append(get)
        } else {
            reads.append(
                PipelineStream.Reads(consistency: consistency, context: context, gets: [get]))
        }
    }
}

extension Spine_V1_PipelineOperation {
    /// Keys and values, and something for the rest.
    fileprivate var countedBytes: Int {
        guard case .write(let write) = operation else { return 128 }
        let checks: Int = write.checks.reduce(0) { bytes, check in
            check.expected.reduce(bytes + 128 + check.scopeBytes) { $0 + 64 + $1.key.count }
        }
        return write.writes.reduce(128 + checks) { $0 + 128 + $1.key.count + $1.put.value.count }
    }
}

extension RecordsService {
    var pipeline: RPCMethod {
        .bidirectional { context, writer in
            do throws(EtcdError) {
                let request = try context.request()
                let stream = PipelineStream(
                    service: self, context: request, writer: writer,
                    eventLoop: context.eventLoop)
                guard store.add(stream: stream, request) else { throw .takesNoMore }
                return stream
            } catch {
                return RefusedStream(error, writer)
            }
        }
    }
}
