import Primitives
import RecordModel

/// The operation of a history that a proposal carries.
enum ProposedWrite {
    case operation(OperationID)
    case batch(OperationID, RecordBatch)
}

// Records what each write did, whether or not its client gets the response (`History.resolved`).
extension World {
    func noteProposed(_ proposal: ProposalID, by asker: Asker, serial: Int) {
        checks.proposedWrites[proposal] = proposedWrite(of: asker, serial: serial)
    }

    private func proposedWrite(of asker: Asker, serial: Int) -> ProposedWrite? {
        switch asker {
        case .client(let number): clients[number].current.map { .operation($0.id) }
        case .session(let number): sessionClients[number].current.map { .batch($0.id, $0.batch) }
        case .writer(let number): writers[number].current.map { .batch($0.id, $0.batch) }
        case .holder(let number):
            holders[number].put.flatMap { $0.serial == serial ? .operation($0.id) : nil }
        default: nil
        }
    }

    /// Only the first replica that applies a proposal counts, and only if the proposal changes data.
    func noteEffect(_ applied: MachineAnswer) {
        guard let write = checks.proposedWrites.removeValue(forKey: applied.proposal) else {
            return
        }
        switch (write, applied.answer) {
        case (.operation(let id), .key(let answer)):
            switch answer {
            case .written, .deleted(true, _): keyHistory.noteEffect(of: id, answer, at: now)
            case .absent, .present, .conditionFailed, .deleted: break
            }
        case (.operation(let id), .store(let reply)), (.batch(let id, _), .store(let reply)):
            if reply.answer.tellsOfChange { storeHistory.noteEffect(of: id, reply, at: now) }
        case (.batch(let id, let batch), .batch(let answer)):
            guard let reply = batch.reply(answer), reply.answer.tellsOfChange else { return }
            storeHistory.noteEffect(of: id, reply, at: now)
        default: break
        }
    }
}
