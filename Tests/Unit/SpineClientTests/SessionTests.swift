import RPC
import SpineClient
import Testing
import WireProtocol

/// What a session does with each kind of failure: it repeats the request with its token until it is
/// answered, and says `outcomeUnknown` only when nobody can tell any more.
@Suite struct SessionTests {
    private static let unknown = RPCStatus(.aborted, "spine: OutcomeUnknown: session 1 has ended")
    private static let timedOut = RPCStatus(.unavailable, "etcdserver: request timed out")
    private static let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")

    private static func session(_ id: Int64, answersMax: UInt32 = 8) -> ScriptedServer.Answer {
        .message(opened(id, answersMax: answersMax))
    }

    private static func opened(
        _ id: Int64, answersMax: UInt32 = 8
    ) -> Spine_V1_OpenSessionResponse {
        var response = Spine_V1_OpenSessionResponse()
        response.session = id
        response.seconds = 600
        response.answersMax = answersMax
        return response
    }

    private static func written(_ revision: Int64) -> ScriptedServer.Answer {
        var response = Spine_V1_WriteResponse()
        response.revision = revision
        var result = Spine_V1_WriteResult()
        result.version = 1
        result.createRevision = revision
        response.results = [result]
        return .message(response)
    }

    private func revision(_ outcome: SpineWriteOutcome) -> Int64? {
        guard case .written(let revision, _) = outcome else { return nil }
        return revision
    }

    @Test(arguments: [
        timedOut, noLeader, RPCStatus(.unavailable, "transport is closing"),
        RPCStatus(.deadlineExceeded), RPCStatus(.internalError, "?"), RPCStatus(.unknown),
        RPCStatus(.aborted, "a proxy's word"), RPCStatus(.unimplemented),
        RPCStatus(.resourceExhausted, "spine: not applied: the session keeps 1024 answers"),
        RPCStatus(.dataLoss, "spine: not applied: write 0 is not what its checksum says"),
    ])
    func aWriteIsRepeatedWithItsTokenUntilItIsAnswered(status: RPCStatus) async throws {
        try await ScriptedServer.with(
            [Self.session(9), .status(status), Self.written(5)], [.status(status)]
        ) { client, servers in
            let session = try await client.openSession()
            let outcome = try await session.put([1], [2])
            #expect(revision(outcome) == 5)
            let sent = servers[0].writes + servers[1].writes
            #expect(sent.count == 3)
            #expect(Set(sent.map(\.token.session)) == [9])
            #expect(Set(sent.map(\.token.sequence)) == [1])
            #expect(Set(sent.map(\.writes)).count == 1)
        }
    }

    @Test func aBrokenConnectionIsNoEnd() async throws {
        try await ScriptedServer.with(
            [Self.session(9), .hangUp], [Self.written(5)]
        ) { client, servers in
            let session = try await client.openSession()
            #expect(revision(try await session.put([1], [2])) == 5)
            #expect(servers[1].writes.first?.token == servers[0].writes.first?.token)
        }
    }

    @Test func theMarkFollowsWhatWasAnswered() async throws {
        try await ScriptedServer.with(
            [Self.session(9), Self.written(2), Self.written(3), Self.written(4)]
        ) { client, servers in
            let session = try await client.openSession()
            for _ in 0..<3 { _ = try await session.put([1], [2]) }
            #expect(servers[0].writes.map(\.token.sequence) == [1, 2, 3])
            #expect(servers[0].writes.map(\.token.answeredThrough) == [0, 1, 2])
        }
    }

    /// The first attempt of a token finds that the session has ended: certainly not applied.
    @Test func aSessionThatEndedIsOpenedAnew() async throws {
        try await ScriptedServer.with(
            [Self.session(1), .status(Self.unknown), .status(Self.noLeader)],
            [Self.session(2), Self.written(7)]
        ) { client, servers in
            let session = try await client.openSession()
            #expect(revision(try await session.put([1], [2])) == 7)
            #expect(servers[1].writes.map(\.token.session) == [2])
        }
    }

    /// After an attempt without an answer nobody knows: it is said, and nothing is sent again.
    @Test func anUnknownOutcomeIsSaid() async throws {
        try await ScriptedServer.with(
            [Self.session(1), .status(Self.timedOut)], [.status(Self.unknown)]
        ) { client, servers in
            let session = try await client.openSession()
            do throws(SpineError) {
                _ = try await session.put([1], [2])
                Issue.record("a write of unknown outcome succeeded")
            } catch {
                #expect(error.code == .outcomeUnknown, "\(error)")
            }
            #expect(servers[0].writes.count == 1)
            #expect(servers[1].writes.count == 1)
        }
    }

    @Test(arguments: [
        RPCStatus(.invalidArgument, "spine: write 0: a key has 1 to 4096 bytes, not 0"),
        RPCStatus(.failedPrecondition, "spine: keyspace is being restored"),
        RPCStatus(.resourceExhausted, "a message of 99 bytes"),
    ])
    func aRefusalEndsTheWrite(status: RPCStatus) async throws {
        try await ScriptedServer.with([Self.session(1), .status(status)], []) { client, servers in
            let session = try await client.openSession()
            do throws(SpineError) {
                _ = try await session.put([1], [2])
                Issue.record("a refused write succeeded")
            } catch {
                #expect(error.code == .refused, "\(error)")
                #expect(error.message == status.message)
            }
            #expect(servers[1].calls.isEmpty)
        }
    }

    /// A task that writes what is refused does not send all others from one endpoint to the next.
    @Test func aRefusalIsNoFailureOfItsEndpoint() async throws {
        let refusal = RPCStatus(.invalidArgument, "spine: write 0: a key has 1 to 4096 bytes")
        try await ScriptedServer.with(
            [Self.session(1), .status(refusal), .put(revision: 2)], []
        ) { client, servers in
            let session = try await client.openSession()
            await #expect(throws: SpineError.self) { try await session.put([], [2]) }
            let revision2 = try await client.put([1], [1]).revision
            #expect(revision2 == 2)
            #expect(servers[1].calls.isEmpty)
        }
    }

    /// The session keeps one answer: the second write waits for the first, and lets it go on.
    @Test func aWriteWithoutRoomWaitsForTheOneBeforeIt() async throws {
        try await ScriptedServer.with(
            [Self.session(1, answersMax: 1), Self.written(2), Self.written(3)]
        ) { client, servers in
            let session = try await client.openSession()
            async let first = session.put([1], [2])
            async let second = session.put([2], [2])
            let revisions = try await [revision(first), revision(second)]
            #expect(Set(revisions) == [2, 3])
            #expect(servers[0].writes.map(\.token.answeredThrough) == [0, 1])
        }
    }

    /// Limits may differ between nodes: what one refuses, another may have applied.
    @Test func aRefusalAfterAnAmbiguousAttemptLeavesTheOutcomeUnknown() async throws {
        try await ScriptedServer.with(
            [Self.session(1), .status(Self.timedOut)],
            [.status(RPCStatus(.invalidArgument, "spine: a value has at most 1 byte"))]
        ) { client, _ in
            let session = try await client.openSession()
            let error = await #expect(throws: SpineError.self) { try await session.put([1], [2]) }
            #expect(error?.code == .outcomeUnknown)
        }
    }

    /// One endpoint that does not know sessions is no reason to give them up.
    @Test func aSessionIsOpenedAnewWhereItIsKnown() async throws {
        try await ScriptedServer.with(
            [
                Self.session(1), .status(Self.unknown), .status(Self.noLeader), Self.session(2),
                Self.written(7),
            ], [Self.unimplemented, Self.unimplemented]
        ) { client, _ in
            let session = try await client.openSession()
            #expect(revision(try await session.put([1], [2])) == 7)
            #expect(await session.isExactlyOnce)
        }
    }

    /// Nobody ever answers: only the task's end can end the write.
    @Test func aCancelledWriteEnds() async throws {
        try await ScriptedServer.with([Self.session(1)], []) { client, servers in
            let session = try await client.openSession()
            let write = Task { try await session.put([1], [2]) }
            while servers[0].writes.isEmpty { await Task.yield() }
            write.cancel()
            do {
                _ = try await write.value
                Issue.record("a write without an answer succeeded")
            } catch let error as SpineError {
                #expect(error.code == .outcomeUnknown, "\(error)")
            }
        }
    }

    @Test func aConflictIsAnAnswer() async throws {
        var response = Spine_V1_WriteResponse()
        response.conflict.write = 0
        response.conflict.condition = 1
        response.conflict.modRevision = 12
        try await ScriptedServer.with([Self.session(1), .message(response)]) { client, _ in
            let session = try await client.openSession()
            let outcome = try await session.delete([1], if: [.version(2), .modRevision(11)])
            #expect(
                outcome
                    == .conflict(
                        SpineConflict(write: 0, condition: 1, modRevision: 12, holder: nil)))
        }
    }

    /// A conflict whose field has got another number on its way.
    @Test func anAnswerThatTellsOfNoWriteIsNoSuccess() async throws {
        var response = Spine_V1_WriteResponse()
        response.revision = 5
        try await ScriptedServer.with([Self.session(1), .message(response)]) { client, _ in
            let session = try await client.openSession()
            let error = await #expect(throws: SpineError.self) { try await session.put([1], [2]) }
            #expect(error?.code == .outcomeUnknown)
        }
    }

    @Test func aClosedSessionWritesNothing() async throws {
        try await ScriptedServer.with(
            [Self.session(1), .message(Spine_V1_CloseSessionResponse())]
        ) { client, servers in
            let session = try await client.openSession()
            await session.close()
            await #expect(throws: SpineError.self) { try await session.put([1], [2]) }
            #expect(servers[0].calls.last == MethodPath.Records.closeSession)
        }
    }

    /// Its first answer is lost: to find out it needs the session once more.
    @Test func aWriteUnderWayIsAnsweredBeforeItsSessionEnds() async throws {
        try await ScriptedServer.with(
            [
                Self.session(1), .status(Self.timedOut), Self.written(5),
                .message(Spine_V1_CloseSessionResponse()),
            ]
        ) { client, servers in
            let session = try await client.openSession()
            let write = Task { try await session.put([1], [2]) }
            while servers[0].writes.isEmpty { await Task.yield() }
            await session.close()
            #expect(revision(try await write.value) == 5)
            #expect(
                servers[0].calls == [
                    MethodPath.Records.openSession, MethodPath.Records.write,
                    MethodPath.Records.write, MethodPath.Records.closeSession,
                ])
        }
    }

    /// A write was about to have it opened anew.
    @Test func aSessionThatIsOpenedWhileItIsClosedEndsToo() async throws {
        let closed = AsyncStream<Void>.makeStream()
        try await ScriptedServer.with(
            [
                Self.session(1), .status(Self.unknown), .late(Self.opened(2), closed.stream),
                .message(Spine_V1_CloseSessionResponse()),
            ]
        ) { client, servers in
            let session = try await client.openSession()
            let write = Task { try await session.put([1], [2]) }
            while servers[0].calls.count < 3 { await Task.yield() }
            await session.close()
            closed.continuation.finish()
            await #expect(throws: SpineError.self) { try await write.value }
            #expect(servers[0].calls.last == MethodPath.Records.closeSession)
        }
    }

    // MARK: A server with etcd's calls alone

    private static let unimplemented = ScriptedServer.Answer.status(
        RPCStatus(.unimplemented, "unknown service spine.v1.Records"))

    @Test func plainEtcdIsWrittenByTransactions() async throws {
        var response = Etcdserverpb_TxnResponse()
        response.header.revision = 8
        response.succeeded = true
        var before = Etcdserverpb_ResponseOp()
        var old = Mvccpb_KeyValue()
        old.createRevision = 3
        old.version = 4
        before.responseRange.kvs = [old]
        var put = Etcdserverpb_ResponseOp()
        put.responsePut = Etcdserverpb_PutResponse()
        response.responses = [before, put]
        try await ScriptedServer.with(
            [Self.unimplemented, .message(response)]
        ) { client, servers in
            let session = try await client.openSession()
            #expect(await session.isExactlyOnce == false)
            let outcome = try await session.put([1], [2])
            #expect(
                outcome
                    == .written(
                        revision: 8,
                        [SpineWriteReceipt(existed: true, createRevision: 3, version: 5)]))
            await #expect(throws: SpineError.self) {
                try await session.put([1], [2], terms: [SpineTerm("a", "b")])
            }
            await #expect(throws: SpineError.self) {
                try await session.write([.delete([1])], checking: [.key([2], modRevision: 0)])
            }
            #expect(servers[0].calls == [MethodPath.Records.openSession, MethodPath.KV.txn])
        }
    }

    @Test func withoutTokensAnAmbiguousWriteIsNotRepeated() async throws {
        try await ScriptedServer.with(
            [Self.unimplemented, .status(Self.timedOut)], []
        ) { client, servers in
            let session = try await client.openSession()
            do throws(SpineError) {
                _ = try await session.put([1], [2])
                Issue.record("a write of unknown outcome succeeded")
            } catch {
                #expect(error.code == .outcomeUnknown, "\(error)")
            }
            #expect(servers[1].calls.isEmpty)
        }
    }
}
