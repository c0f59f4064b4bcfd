import Cryptography
import ObjectStorage
import Primitives

/// The copy of one cluster's audit log in a backup repository.
package struct AuditCopy {
    fileprivate let store: any ObjectStore
    fileprivate let identities: [AgeIdentity]
    fileprivate let chains: [AuditChain: [AuditObject]]
    private var (opened, wrongKeys) = (0, 0)

    /// - Parameter objects: one log of `AuditObject.list`.
    package init(_ objects: [AuditObject], in store: any ObjectStore, identities: [AgeIdentity]) {
        (self.store, self.identities) = (store, identities)
        chains = Dictionary(grouping: objects, by: \.chain)
    }

    /// No object that was read is sealed to any of the identities.
    package var hasWrongKey: Bool { opened == 0 && wrongKeys > 0 }

    fileprivate func objects(_ kind: AuditObject.Kind, of chain: AuditChain) -> [AuditObject] {
        chains[chain, default: []].filter { $0.kind == kind }
    }

    /// Reports an object that cannot be opened, and returns nothing of it.
    fileprivate mutating func parts(of object: AuditObject, _ verifier: inout AuditVerifier)
        async throws -> [Bytes]
    {
        do {
            let (parts, succession) = try await object.open(in: store, with: identities)
            verifier.learn(succession: succession, stored: object.storedBy)
            opened += 1
            return parts
        } catch let error where !(error is ObjectStoreError || error is CancellationError) {
            let isWrongKey: Bool = error as? AgeError == .wrongIdentity
            if isWrongKey { wrongKeys += 1 }
            verifier.report(
                isWrongKey ? .unchecked : .altered,
                "\(object.version.key) cannot be opened: \(error)")
            return []
        }
    }
}

extension AuditReading {
    /// How far the repository's clock may be behind the members'.
    private static let clockSlackMinutes: UInt64 = 60

    package mutating func read(copy: inout AuditCopy) async throws {
        // A --signer may be newer than the first blocks. The pass below reports an object that cannot be opened.
        for object in copy.objects(.blocks, of: .system).suffix(3) {
            if let opened = try? await object.open(in: copy.store, with: copy.identities) {
                system.learn(succession: opened.succession, stored: object.storedBy)
            }
        }
        if let selection {
            for chain in copy.chains.keys.sorted() { try await search(chain, selection, &copy) }
            return
        }
        for object in copy.objects(.blocks, of: .system) {
            for block in try await copy.parts(of: object, &system) {
                try add(block, stored: object.storedBy)
            }
        }
        system.finish()
        isTrimmed = system.first?.sequence ?? 0 > 1
        let copied = anchors.mapValues {
            $0.filter { $0.copiedFrom > 0 && $0.repository == repository }
        }.filter {
            !$0.value.isEmpty
        }
        for chain in Set(copy.chains.keys).union(copied.keys).sorted() where chain != .system {
            var verifier = system.forMemberChain(copied[chain] ?? [], floor: 0)
            for object in copy.objects(.blocks, of: chain) {
                for block in try await copy.parts(of: object, &verifier) {
                    try add(block, to: &verifier, stored: object.storedBy)
                }
            }
            try finish(chain, verifier)
        }
    }

    private mutating func search(
        _ chain: AuditChain, _ selection: AuditSelection, _ copy: inout AuditCopy
    ) async throws {
        func isRecent(_ object: AuditObject) -> Bool {
            object.storedBy.microseconds / 60_000_000 + Self.clockSlackMinutes
                >= selection.minutes.lowerBound
        }
        // A block is left out only if every index of it agrees, so an added index hides nothing.
        var (passed, selected) = (RangeSet<UInt64>(), Set<UInt64>())
        for object in copy.objects(.index, of: chain) where isRecent(object) {
            for part in try await copy.parts(of: object, &system) {
                guard let found = try? AuditIndexObject.decode(part, named: object.version.key)
                else {
                    system.report(.altered, "\(object.version.key) is not a valid index")
                    continue
                }
                guard system.trusts(found.signer, at: object.storedBy) else { continue }
                for (sequence, isSelected) in found.index.verdicts(for: selection)
                where sequence < .max {
                    passed.insert(contentsOf: sequence..<sequence + 1)
                    if isSelected { selected.insert(sequence) }
                }
            }
        }
        for sequence in selected { passed.remove(contentsOf: sequence..<sequence + 1) }
        var end: UInt64?
        var seen: Set<Bytes> = []
        var links = Links()
        let objects: [AuditObject] = copy.objects(.blocks, of: chain)
        for (offset, object) in objects.enumerated() where !isStopped {
            if let range = object.sequences, range.upperBound < .max {
                if let end, range.lowerBound > end + 1 {
                    system.report(
                        .removed,
                        "\(chain): blocks \(end + 1) to \(range.lowerBound - 1) are missing")
                }
                isTrimmed = isTrimmed || end == nil && range.lowerBound > 1
                end = max(end ?? 0, range.upperBound)
                if passed.isSuperset(of: RangeSet(range.lowerBound..<range.upperBound + 1)) {
                    continue
                }
            }
            guard isRecent(object) else { continue }
            for block in try await copy.parts(of: object, &system) {
                // `add` reports a block that does not decode.
                if let header = try? AuditCheckpoint(prefixOf: block) {
                    // After a change of leader, objects may overlap.
                    guard !passed.contains(header.sequence),
                        try seen.insert(Crypto.sha256(block)).inserted
                    else { continue }
                    if system.isKeyReplaced(of: header, at: object.storedBy),
                        try await !isFollowed(header, in: objects[offset...], &links, &copy)
                    {
                        system.report(
                            .untrusted,
                            "\(chain): block \(header.sequence) was stored after its key was replaced, and no block of a newer key follows it"
                        )
                        continue
                    }
                }
                try add(selected: block, stored: object.storedBy)
            }
        }
    }

    /// What `isFollowed` has learned of one chain.
    private struct Links {
        /// Each block's hash leads to its predecessor's, until the block is followed.
        var previous: [Bytes: Bytes] = [:]
        var followed: Set<Bytes> = []
        /// The offset of the first object that was not read.
        var next = 0
    }

    /// Whether hash links lead back to the block from one that was stored while its key was current. The cluster too
    /// copies blocks after their key is replaced, and only this tells them from a thief's.
    ///
    /// - Parameter objects: the block's, and the chain's later ones.
    private mutating func isFollowed(
        _ block: AuditCheckpoint, in objects: ArraySlice<AuditObject>, _ links: inout Links,
        _ copy: inout AuditCopy
    ) async throws -> Bool {
        let wanted: Bytes = try block.hash()
        links.next = max(links.next, objects.startIndex)
        while !links.followed.contains(wanted), links.next < objects.endIndex {
            let object: AuditObject = objects[links.next]
            links.next += 1
            for part in try await copy.parts(of: object, &system) {
                // A block that does not decode follows nothing.
                guard let header = try? AuditCheckpoint(prefixOf: part) else { continue }
                var hash: Bytes? = try header.hash()
                links.previous[try header.hash()] = header.previousHash
                guard let signer = Signer(parsing: header.signer),
                    system.trusts(signer, at: object.storedBy), header.hasValidSignature
                else { continue }
                while let linked = hash {
                    links.followed.insert(linked)
                    hash = links.previous.removeValue(forKey: linked)
                }
            }
        }
        return links.followed.contains(wanted)
    }
}
