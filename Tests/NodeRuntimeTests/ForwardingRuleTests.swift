import NIOCore
import SwiftProtobuf
import Testing
import WireProtocol

@testable import RPC
@testable import ServiceSupport

@Suite struct ForwardingRuleTests {
    private let lost = RPCClientError(status: .serverSilent, wasSent: true)

    @Test(arguments: [
        MethodPath.KV.put, MethodPath.KV.deleteRange, MethodPath.KV.txn, MethodPath.Records.write,
        MethodPath.Records.pipeline, MethodPath.Records.openSession, MethodPath.Lease.grant,
        MethodPath.Lock.lock,
    ])
    func aWriteGoesElsewhereOnlyIfItWasNotSent(path: String) {
        #expect(!Relay.mayRepeat(path, nil, after: lost))
        #expect(
            Relay.mayRepeat(path, nil, after: RPCClientError(status: .serverSilent, wasSent: false))
        )
    }

    @Test func aReadIsRepeatedAfterALostConnectionButNotAfterARefusal() throws {
        #expect(Relay.mayRepeat(MethodPath.KV.range, nil, after: lost))
        let refused = RPCClientError(status: RPCStatus(EtcdError.timedOut), wasSent: true)
        #expect(!Relay.mayRepeat(MethodPath.KV.range, nil, after: refused))
        var txn = Etcdserverpb_TxnRequest.with {
            $0.success = [.with { $0.requestRange = .init() }]
        }
        #expect(Relay.mayRepeat(MethodPath.KV.txn, try txn.buffer(), after: lost))
        txn.failure = [.with { $0.requestTxn.success = [.with { $0.requestPut = .init() }] }]
        #expect(!Relay.mayRepeat(MethodPath.KV.txn, try txn.buffer(), after: lost))
    }

    @Test func aWatchContinuesAfterItsLastWholeRevision() {
        var progress = WatchProgress(.init(), id: 7, header: .init())
        func events(_ revision: Int64, isFragment: Bool) -> Etcdserverpb_WatchResponse {
            .with {
                ($0.events, $0.fragment) = ([.with { $0.kv.modRevision = revision }], isFragment)
            }
        }
        let created = Etcdserverpb_WatchResponse.with {
            ($0.created, $0.header.revision) = (true, 10)
        }
        #expect(!progress.canWait && progress.cancellation(reason: "x").watchID == -1)
        let first = progress.received(created)
        #expect(first?.watchID == 7 && progress.request.startRevision == 11)
        _ = progress.received(events(12, isFragment: true))
        #expect(!progress.canResume)
        _ = progress.received(events(12, isFragment: false))
        // The next replica is behind, and its confirmation is not the client's business.
        let second = progress.received(created)
        #expect(second == nil && progress.canResume && progress.request.startRevision == 13)
        #expect(progress.cancellation(reason: "x").watchID == 7)
    }
}
