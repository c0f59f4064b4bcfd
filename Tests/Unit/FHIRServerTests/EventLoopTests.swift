import FHIRDatabase
import FHIRServer
import Logging
import NIOCore
import NIOPosix
import Testing

/// Which requests run on their connection's event loop. `newID` reports the thread of a create.
@Suite struct EventLoopTests {
    private static let small = #"{"resourceType":"Patient"}"#
    private static let large = small + String(repeating: " ", count: 16 << 10)
    private static let bundle =
        #"{"resourceType":"Bundle","type":"transaction","entry":[{"resource":\#(small),"#
        + #""request":{"method":"POST","url":"Patient"}}]}"#

    private static func post(
        _ path: String, _ body: String, isChunked: Bool = false, header: String = ""
    ) -> String {
        "POST \(path) HTTP/1.1\r\nHost: localhost\r\n\(header)Content-Type: application/json\r\n"
            + (isChunked
                ? "Transfer-Encoding: chunked\r\n\r\n\(String(body.utf8.count, radix: 16))\r\n\(body)\r\n0\r\n\r\n"
                : "Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
    }

    @Test func onlyBriefRequestsStayOnTheLoop() async throws {
        let (places, place) = AsyncStream<Bool>.makeStream()
        let server = FHIRHTTPServer(
            service: try TestRecordService(), settings: FHIRServerSettings(),
            logger: Logger(label: "test")
        ) {
            place.yield(MultiThreadedEventLoopGroup.currentEventLoop != nil)
            return randomResourceID()
        }
        let port = try await server.start()
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port).get()
        let requests = [
            Self.post("/fhir/Patient", Self.small), Self.post("/fhir/Patient", Self.large),
            Self.post("/fhir/Patient", Self.small, isChunked: true),
            Self.post("/fhir", Self.bundle),
            Self.post(
                "/fhir/Patient", Self.small,
                header: "If-None-Exist: _tag:not=none&_lastUpdated=lt1971\r\n"),
            Self.post("/fhir/Patient", Self.small),
        ]
        try await channel.writeAndFlush(ByteBuffer(string: requests.joined())).get()
        var found: [Bool] = []
        for await isOnLoop in places.prefix(requests.count) { found.append(isOnLoop) }
        #expect(found == [true, false, false, false, false, true])
        try await channel.close().get()
        await server.stop()
    }
}
