import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore

// Snapshots on their way: made by one node, fetched in steps by another, installed there.
extension World {
    /// Snapshots that a node keeps for others; the oldest goes first.
    private static var snapshotsKept: Int { 4 }

    func makeSnapshot(_ node: Node, _ place: Int, _ request: SnapshotRequest) {
        let seat = node.seats[place]
        guard seat.isRunning else { return }
        let made: MachineSnapshot?
        do throws(MachineFailure) {
            made = try seat.machine.snapshot()
        } catch {
            return machineFailed(node, seat, error)
        }
        guard let image = made else {
            post(.snapshotMade(seat: place, request.id, nil), to: node)
            return
        }
        reach(.snapshotMade)
        if seat.last?.role != .leader { reach(.snapshotFromFollower) }
        node.snapshots.append((seat.group, request.id, image))
        if node.snapshots.count > Self.snapshotsKept { node.snapshots.removeFirst() }
        post(.snapshotMade(seat: place, request.id, image.appliedIndex), to: node)
    }

    func beginTransfer(_ node: Node, _ place: Int, _ fetch: SnapshotFetch) {
        let metadata = fetch.metadata
        let seat = node.seats[place]
        trace.note(
            now, "node \(node.id) fetches snapshot \(metadata.index) of \(metadata.id.source)")
        seat.transfer = metadata.id
        var transfer = Transfer(
            seat: place, metadata: metadata, source: fetch.node.map { Int($0.rawValue) - 1 },
            stepsLeft: 1 + networkChance.below(6))
        if let records = seat.machine as? RecordMachine {
            transfer.partBytes = Int(networkChance.skewed(1_000...60_000))
            do throws(RecordStoreError) {
                transfer.incoming = try records.running.makeIncomingSnapshot()
            } catch {
                return machineFailed(node, seat, MachineFailure(error))
            }
        }
        schedule(transferEvent(node, transfer), in: networkChance.within(profile.latency))
    }

    private func transferEvent(_ node: Node, _ transfer: Transfer) -> Event {
        .snapshotStep(node: node.number, life: node.life, transfer)
    }

    func stepTransfer(_ node: Node, _ transfer: Transfer) {
        var transfer = transfer
        let seat = node.seats[transfer.seat]
        let id = transfer.metadata.id
        guard seat.isRunning, seat.transfer == id else { return }
        if transfer.isComplete { return install(transfer, node, seat) }
        guard let source = source(of: transfer, for: node),
            take(&transfer, of: seat.group, from: source)
        else {
            reach(.snapshotBrokeOff)
            seat.transfer = nil
            post(.snapshotEnded(seat: transfer.seat, id, .failed), to: node)
            return
        }
        schedule(
            transferEvent(node, transfer),
            in: networkChance.within(profile.latency) + diskChance.within(500...20_000))
    }

    /// nil when it cannot be asked now.
    private func source(of transfer: Transfer, for node: Node) -> Node? {
        guard let source = transfer.source, nodes[source].isUp,
            !network.isCut(node.number, source), !network.isCut(source, node.number)
        else { return nil }
        if profile.enables(.snapshotBreak), networkChance.below(12) == 0 {
            injected(.snapshotBreak)
            return nil
        }
        return nodes[source]
    }

    /// - Returns: false when the source has it no more, or cannot read it.
    private func take(_ transfer: inout Transfer, of group: Int, from source: Node) -> Bool {
        let id = transfer.metadata.id
        // Groups name their snapshots alike.
        let found = source.snapshots.last { $0.group == group && $0.id == id }
        switch found?.image {
        case nil: return false
        case .registers(let state)?:
            transfer.registers = state
            transfer.stepsLeft -= 1
            return true
        case .records(let snapshot)?:
            guard let incoming = transfer.incoming else { return false }
            let sent: Bytes
            do throws(RecordStoreError) {
                let part = try snapshot.part(
                    from: incoming.place, bytesTarget: transfer.partBytes)
                if !part.isLast { reach(.snapshotInParts) }
                sent = part.encoded(of: specs[group].id)
            } catch {
                if let seat = source.seats.first(where: { $0.group == group && $0.isRunning }) {
                    machineFailed(source, seat, MachineFailure(error))
                }
                return false
            }
            do {
                try incoming.add(try GroupSnapshotPart(decoding: sent, of: specs[group].id))
                return true
            } catch {
                fail("group \(specs[group].id): a part of a snapshot is refused: \(error)")
                return false
            }
        }
    }

    private func install(_ transfer: Transfer, _ node: Node, _ seat: Seat) {
        let metadata = transfer.metadata
        seat.transfer = nil
        guard let index = transfer.appliedIndex, index == metadata.index else {
            fail(
                "node \(node.id) fetched a snapshot of \(metadata.index) that is of "
                    + "\(transfer.appliedIndex?.description ?? "nothing")")
            return
        }
        guard index >= seat.machine.appliedIndex else {
            post(.snapshotEnded(seat: transfer.seat, metadata.id, .failed), to: node)
            return
        }
        if let registers = transfer.registers {
            (seat.machine as? RegisterMachine)?.install(registers)
        } else if !installRecords(transfer, node, seat) {
            return
        }
        seat.installed = metadata
        seat.stateIsAmiss = seat.engineIsDamaged
        if seat.isDistrusted { seat.repairedAt = metadata.index }
        seat.isDistrusted = false
        node.applyQueue.removeAll { $0.seat == transfer.seat }
        node.applyBatch.removeAll { $0.seat == transfer.seat }
        reach(.snapshotInstalled)
        if metadata.configuration.configuration.voters.isJoint
            || seat.last?.configuration.configuration.voters.isJoint == true
        {
            reach(.snapshotDuringJoint)
        }
        checkDigest(seat)
        checks.installed(seat.group, metadata)
        trace.note(now, "node \(node.id) installs snapshot \(metadata.index)")
        post(.snapshotEnded(seat: transfer.seat, metadata.id, .installed), to: node)
    }

    /// - Returns: false when the node has stopped: its next start finds the state before the snapshot or
    ///   behind it.
    private func installRecords(_ transfer: Transfer, _ node: Node, _ seat: Seat) -> Bool {
        guard let records = seat.machine as? RecordMachine, let incoming = transfer.incoming else {
            preconditionFailure("a snapshot of records for another machine")
        }
        let installation: RecordStore.Installation
        do throws(RecordStoreError) {
            installation = try records.running.install(incoming)
        } catch {
            machineFailed(node, seat, MachineFailure(error))
            return false
        }
        reach(.recordsInstalled)
        if !installation.leaseChanges.isEmpty {
            tellLeases(.changed(installation.leaseChanges), at: node)
        }
        tellWatchers([installation.changes], at: node)
        return true
    }
}
