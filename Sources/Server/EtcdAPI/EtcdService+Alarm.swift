import Primitives
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `etcdserverpb.Maintenance.Alarm`.
extension EtcdService {
    func alarm(_ wire: Etcdserverpb_AlarmRequest, _ call: ServiceCall) throws(EtcdError) {
        switch wire.action {
        case .get: listAlarms(wire.alarm, call)
        case .activate:
            let alarm = Alarm(
                member: NodeID(wire.memberID), kind: try Alarm.Kind(wire.alarm), cause: .request)
            change(.raise(alarm), call)
        case .deactivate:
            change(.clear(member: NodeID(wire.memberID), try Alarm.Kind(wire.alarm)), call)
        case .UNRECOGNIZED(let number):
            throw .malformed(
                "invalid alarm action \(number): use 0 (GET), 1 (ACTIVATE) or 2 (DEACTIVATE)")
        }
    }

    private func listAlarms(_ type: Etcdserverpb_AlarmType, _ call: ServiceCall) {
        Task {
            switch await store.alarms(call.context(.system)) {
            case .success(let alarms):
                answer(alarms.filter { type == .none || type == $0.kind.wire }, call)
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func change(_ change: AlarmChange, _ call: ServiceCall) {
        Task {
            switch await store.change(change, call.context(.system)) {
            case .success(let alarm): answer([alarm].compactMap(\.self), call)
            case .failure(.node(let error)): call.fail(error)
            case .failure(.notTaken(let keyspaces)):
                let names = keyspaces.map(\.name).joined(separator: ", ")
                call.fail(
                    EtcdError.unfinished(
                        "the change is committed, and keyspace \(names) will apply it once it is available"
                    ))
            }
        }
    }

    private func answer(_ alarms: [Alarm], _ call: ServiceCall) {
        // Without a header, as etcd's.
        var response = Etcdserverpb_AlarmResponse()
        response.alarms = alarms.map { alarm in
            var member = Etcdserverpb_AlarmMember()
            member.memberID = alarm.member.rawValue
            member.alarm = alarm.kind.wire
            return member
        }
        call.succeed(response)
    }
}

extension Alarm {
    /// As Status lists it among a member's errors: the text of etcd's `AlarmMember`.
    var text: String { "memberID:\(member.rawValue) alarm:\(kind.name) " }
}

extension Alarm.Kind {
    fileprivate var wire: Etcdserverpb_AlarmType { self == .noSpace ? .nospace : .corrupt }

    fileprivate init(_ wire: Etcdserverpb_AlarmType) throws(EtcdError) {
        guard let kind = Self.allCases.first(where: { $0.wire == wire }) else {
            throw .malformed("invalid alarm type \(wire.rawValue): use 1 (NOSPACE) or 2 (CORRUPT)")
        }
        self = kind
    }
}
