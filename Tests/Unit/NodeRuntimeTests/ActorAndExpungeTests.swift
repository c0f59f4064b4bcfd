import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecordStore
import SpineClient
import StoreAPI
import Testing

@testable import AdminAPI
@testable import NodeRuntime

/// Actors and expunges from `Store` through the log to a client.
@Suite(.serialized, .timeLimit(.minutes(2))) struct ActorAndExpungeTests {
    private let key = Bytes("a".utf8)

    private func context(_ actor: String?) -> RequestContext {
        var context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .default)
        context.actor = actor
        return context
    }

    private func put(_ value: UInt8) -> Command.Body {
        .operation(.put(PutRequest(key: key, value: [value])))
    }

    private func firstStore(_ cluster: TestCluster) async throws -> NodeStore {
        _ = try await cluster.leader()
        return NodeStore(try #require(cluster.running["n1"]?.node))
    }

    @Test func historyFeedsAndWatchesShowThem() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let (store, client) = (try await firstStore(cluster), try cluster.client())
            _ = try await store.submit(put(1), context("Zoë")).get()
            _ = try await store.submit(put(2), context(nil)).get()
            await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
                let completion: ProposalCompletion = { _ in done.resume() }
                store.submit(together: [(put(3), completion)], context("bob"))
            }
            let long = await store.submit(put(4), context(String(repeating: "é", count: 128)))
            guard case .failure(.refused(.malformed)) = long else {
                throw ConfigurationError("a name of 256 bytes gave \(long)")
            }
            #expect(try await client.history(of: key).changes.map(\.actor) == ["bob", nil, "Zoë"])
            var feed = client.changes(from: 2).makeAsyncIterator()
            var changes: [SpineChange] = []
            while changes.count < 3, let next = try await feed.next() { changes += next.changes }
            #expect(changes.map(\.actor) == ["Zoë", nil, "bob"])

            var watch = client.watch(.key(key), from: 4, returningPrevious: true)
                .makeAsyncIterator()
            while try await watch.next()?.events.isEmpty == true {}
            _ = try await store.submit(put(5), context(nil)).get()
            while try await watch.next()?.events.isEmpty == true {}
            let outcome = try await store.submit(.expunge(key: key), context("ann")).get()
            #expect(outcome.result == .success(.expunged(versions: 4)))

            let history = try await client.history(of: key)
            #expect(history.versions == [.deletion(modRevision: 6)])
            #expect(history.changes.map(\.actor) == ["ann"])
            while changes.last?.isExpunge == false, let next = try await feed.next() {
                changes += next.changes
            }
            #expect(changes.last == history.changes.first && changes.last?.isExpunge == true)
            var late = client.watch(.key(key), from: 5, returningPrevious: true).makeAsyncIterator()
            var seen = (live: try await watch.next()?.events, late: try await late.next()?.events)
            while seen.live?.isEmpty == true { seen.live = try await watch.next()?.events }
            while seen.late?.isEmpty == true { seen.late = try await late.next()?.events }
            #expect(seen.late?.count == 1 && seen.late == seen.live)
            await client.close()
        }
    }

    @Test func aBackupThatWasCutBeforeAnExpungeDoesNotFail() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let (store, context) = (try await firstStore(cluster), context(nil))
            _ = try await store.submit(put(1), context).get()
            let recipient = try AgeIdentity(secret: Bytes(repeating: 7, count: 32)).recipient
            try await DirectoryStore(path: "\(cluster.path)/backups").prepare()
            let settings = BackupSettings(
                repository: "\(cluster.path)/backups", recipients: ["\(recipient)"],
                fullEverySeconds: 60,
                archiveIntervalSeconds: 1, keepSeconds: 60, restoreMark: 0, requested: store.now)
            let request = GroupUpload.Request(
                settings: settings, incarnation: 0, isPoint: true, archived: [])
            let (uploader, hold) = (GroupUploader(store: store), await PointHold(store, context))
            let cut = try await store.value(.linearizable, context) { $0 }.get()
            _ = try await store.submit(.expunge(key: key), context).get()
            for running in cluster.running.values {
                _ = try await NodeStore(running.node).value(.linearizable, context) { $0 }.get()
            }

            func stated(_ result: GroupUpload.Result?) -> ChainManifest.Keyspace? {
                if case .uploaded(let part, _) = result { part.keyspace } else { nil }
            }
            #expect(
                stated(try await uploader.point(of: cut, hold, request, context))?.agreeing == 2)
            var changes = request
            (changes.isPoint, changes.after) = (false, .initial)
            #expect(try await uploader.changes(of: cut, changes, context) == nil)
            #expect(stated(try await uploader.upload(changes, context))?.rowCount == 1)
            for running in cluster.running.values {
                #expect(NodeStore(running.node).isTrusted(.default))
            }
        }
    }
}
