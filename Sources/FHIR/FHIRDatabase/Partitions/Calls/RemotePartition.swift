import FHIRSearch
import Foundation
import NIOCore
import Primitives
import RPC
import ResourceLimits
import SwiftProtobuf
import Telemetry
import WireProtocol

/// A partition that other members serve.
package struct RemotePartition {
    package let base: String
    /// 0 for a plain base.
    package let incarnation: UInt64
    package let number: Int
    package let members: [PartitionedBase.Connection]
    /// The call carries the request's work and address, and the reply its own work. That needs cluster level 6.
    var isMetered: Bool = false

    /// In place of a call's number: a metered call follows.
    fileprivate static let meteredNumber: Int = 127

    /// - Returns: nil if no member has served the call, and it may be sent again.
    func send<Call: PartitionCall>(
        _ call: Call, for access: FHIRAccess, at snapshot: PartitionSnapshot
    ) async throws(FHIRFailure) -> Call.Reply? {
        var wire = ByteWriter()
        wire.put(base, Int(truncatingIfNeeded: incarnation), number, access, snapshot)
        let values: FHIRContext.Values? = FHIRContext.current?.values
        let account: RequestAccount? = isMetered ? values?.account : nil
        if let values, let account {
            let host: String = access.actor == nil ? values.caller?.peer?.ipAddress ?? "" : ""
            wire.put(Self.meteredNumber, account.work, values.hasWorkLimit, host)
        }
        wire.put(Call.number, call)
        let request = wire.bytes
        let outcome = await Failover.run(over: members) { member throws(RPCClientError) in
            try await member(request)
        } decide: {
            Call.kind.mayRepeat || !$0.wasSent
                || [.notFound, .unimplemented].contains($0.status.code) ? .nextMember : .giveUp
        }
        switch outcome {
        case .unserved(let failures):
            if let dropped = failures.first(where: \.status.isDroppedResponse) {
                if let own = values?.account, own.takeRefusal() == .limit {
                    throw FHIRFailure(.limit, in: own.budget)
                }
                throw FHIRFailure(RecordServiceError.noMemory(reason: dropped.status.message))
            }
            guard failures.contains(where: { $0.status.code == .resourceExhausted }) else {
                return nil
            }
            throw .unavailable(partition: number, of: base, RecordServiceError.overloadReason)
        case .failed(let error):
            throw FHIRFailure(
                .outcomeUnknown(reason: "partition \(base).\(number): \(error)"))
        case .served(let bytes):
            // The reply of a write is the only record of its outcome.
            if Call.kind.mayRepeat, bytes.count > MemoryCharge.unrefusedBytes {
                // The connection has charged the bytes themselves.
                try await MemoryCharge.current?.take(3 * bytes.count)
            }
            var reply = ByteReader(bytes)
            do {
                if let account { account.add(work: try Int(from: &reply)) }
                guard try Bool(from: &reply) else { throw try FHIRFailure(from: &reply) }
                return try Call.Reply(from: &reply)
            } catch {
                if let failure = error as? FHIRFailure { throw failure }
                let reason =
                    "the reply of partition \(base).\(number) cannot be decoded: \(error)"
                throw Call.kind.mayRepeat
                    ? FHIRFailure(.fault, .exception, reason)
                    : FHIRFailure(.outcomeUnknown(reason: reason))
            }
        }
    }

}

/// Serves another member's call. That member has checked the caller's credentials.
///
/// - Parameter settings: of the built-in base.
/// - Returns: nil if this member has no replica of the partition, and has done nothing.
package func servePartitionCall(
    _ request: Bytes, among bases: any FHIRBaseDirectory, settings: DatabaseSettings
) async throws -> Bytes? {
    var wire = ByteReader(request)
    let (name, incarnation, partition): (String, Int, Int) = try (
        wire.take(), wire.take(), wire.take()
    )
    guard case .here(let base) = await bases.locate(name, confirming: true) else { return nil }
    let db = Database(
        records: base.directRecords, settings: settings.of(base, isCalled: true),
        for: try wire.take())
    guard db.incarnation == UInt64(truncatingIfNeeded: incarnation) else { return nil }
    let snapshot: PartitionSnapshot = try wire.take()
    var number: Int = try wire.take()
    var meter: (work: Int, hasLimit: Bool, host: String)?
    if number == RemotePartition.meteredNumber {
        meter = try (wire.take(), wire.take(), wire.take())
        number = try wire.take()
    }
    let kind = PartitionCallKind(rawValue: number)
    guard db.layout.all.contains(partition),
        var replica = await db.replica(of: partition, for: kind)
    else { return nil }
    replica.snapshot = snapshot
    guard
        let type = kind?.type ?? settings.rules.work.first(where: { $0.number == number })?.callType
    else { throw wire.invalid }
    let call = try type.init(from: &wire)
    try wire.expectEnd()

    func reply(to call: some PartitionCall) async -> Bytes {
        var reply = ByteWriter()
        do { reply.put(true, try await replica.run(call)) } catch {
            reply.put(false, error)
        }
        return reply.bytes
    }
    let context = FHIRContext {
        $0.caller = FHIRCaller(
            peer: meter.flatMap { try? SocketAddress(ipAddress: $0.host, port: 0) },
            admission: FHIRAdmission(actor: db.access.actor, grant: db.access.grant))
        $0.hasWorkLimit = meter?.hasLimit ?? false
    }
    let account: RequestAccount? = context.values.account
    account?.add(work: meter?.work ?? 0)
    let bytes: Bytes = await context.run { await reply(to: call) }
    guard let meter else { return bytes }
    var used = ByteWriter()
    used.put(account.map { $0.work - meter.work } ?? 0)
    return used.bytes + bytes
}

extension RemotePartition {
    /// The calling end of `Partition`.
    package static func connection(to member: RPCClient) -> PartitionedBase.Connection {
        { bytes throws(RPCClientError) in
            var metadata = RPCMetadata()
            if let trace = RequestTrace.current {
                metadata.add(TraceContext.headerName, trace.context.header)
            }
            let reply = try await member.unary(
                MethodPath.FHIRForwarding.partition,
                Spine_V1_ForwardedRequestPart.with { $0.body = Data(bytes) }.encodedPart,
                metadata: metadata, keeper: MemoryCharge.current)
            return Array(Spine_V1_ForwardedResponsePart(part: reply)?.body ?? Data())
        }
    }

}

extension SwiftProtobuf.Message {
    package var encodedPart: ByteBuffer {
        // Encoding fails only for a missing required field, which proto3 lacks, and above 2 GiB.
        guard let bytes: [UInt8] = try? serializedBytes() else {
            preconditionFailure("\(Self.protoMessageName) cannot be encoded")
        }
        return ByteBuffer(bytes: bytes)
    }

    package init?(part: ByteBuffer) {
        guard let decoded = try? Self(serializedBytes: Array(part.readableBytesView)) else {
            return nil
        }
        self = decoded
    }
}
