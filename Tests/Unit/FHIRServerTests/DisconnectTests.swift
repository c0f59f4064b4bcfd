import FHIRDatabase
import FHIRServer
import Logging
import NIOCore
import NIOPosix
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Long reads over a real connection that the client closes.
@Suite struct DisconnectTests {
    /// Its queries and histories take `delay`, unless they are cancelled.
    private final class SlowService: RecordService {
        let started = Atomic(false)
        let cancelled = Atomic(false)
        private let delay: Duration
        private let records: TestRecordService

        init(delay: Duration) throws {
            self.delay = delay
            records = try TestRecordService()
        }

        private func wait() async throws(RecordServiceError) {
            started.store(true, ordering: .relaxed)
            do { try await Task.sleep(for: delay) } catch {
                cancelled.store(true, ordering: .relaxed)
                throw .unavailable(reason: "cancelled")
            }
        }
        func history(
            of key: Bytes, limit: Int, before: Revision?
        ) async throws(RecordServiceError) -> [RecordVersion] {
            try await wait()
            return try await records.history(of: key, limit: limit, before: before)
        }
        func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn {
            try await records.execute(txn)
        }
        func record(_ key: Bytes, at revision: Revision?) async throws(RecordServiceError)
            -> Record?
        {
            try await records.record(key, at: revision)
        }
        func version(
            of key: Bytes, modRevision: Revision
        ) async throws(RecordServiceError) -> RecordVersion? {
            try await records.version(of: key, modRevision: modRevision)
        }
        func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
            try await records.range(request)
        }

        func retain(_ command: RetentionCommand) async throws(RecordServiceError) {}

        func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int {
            try await records.expunge(key)
        }

        func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn? {
            try await records.submit(command)
        }
        func read<Value: Sendable>(
            linearizable: Bool,
            _ body:
                @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
        ) async throws(RecordServiceError) -> Value {
            try await wait()
            return try await records.read(linearizable: linearizable, body)
        }

        var status: RecordServiceStatus { records.status }
        var executed: Int { records.executed }
    }

    private static func request(_ line: String, _ type: String = "", _ body: String = "") -> String
    {
        "\(line) HTTP/1.1\r\nHost: localhost\r\n"
            + (body.isEmpty
                ? "" : "Content-Type: \(type)\r\nContent-Length: \(body.utf8.count)\r\n")
            + "\r\n" + body
    }

    private static let longReads = [
        request("GET /fhir/Patient?family=x"),
        request("POST /fhir/Patient/_search", "application/x-www-form-urlencoded", "family=x"),
        request("GET /fhir/Patient/p/_history"), request("GET /fhir/Observation?patient=p"),
        request("GET /fhir/Patient/p/$everything"), request("GET /fhir?_id=p"),
        request(
            "POST /fhir", "application/json",
            #"{"resourceType":"Bundle","type":"batch","entry":"#
                + #"[{"request":{"method":"GET","url":"Patient?family=x"}}]}"#),
    ]

    /// Sends the request, disconnects once the service is reading, and waits for `outcome`.
    private func abandon(
        _ request: String, at service: SlowService, until outcome: () -> Bool
    ) async throws {
        let server = FHIRHTTPServer(
            service: service, settings: FHIRServerSettings(), logger: Logger(label: "test"))
        let port = try await server.start()
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port).get()
        try await channel.writeAndFlush(ByteBuffer(string: request)).get()
        try await wait { service.started.load(ordering: .relaxed) }
        try await channel.close().get()
        try await wait(until: outcome)
        await server.stop()
    }

    private func wait(until condition: () -> Bool) async throws {
        let end = ContinuousClock.now + .seconds(30)
        while !condition() {
            try #require(ContinuousClock.now < end)
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    @Test(arguments: longReads)
    func aLongReadIsCancelled(_ request: String) async throws {
        let service = try SlowService(delay: .seconds(120))
        try await abandon(request, at: service) { service.cancelled.load(ordering: .relaxed) }
    }

    @Test func aConditionalWriteIsCompleted() async throws {
        let service = try SlowService(delay: .seconds(1))
        let update = Self.request(
            "PUT /fhir/Patient?family=x", "application/json",
            #"{"resourceType":"Patient","name":[{"family":"x"}]}"#)
        try await abandon(update, at: service) { service.executed == 1 }
    }
}
