import Primitives

@testable import RecoveryUndo
@testable import RecoveryReconciliation

/// Who does what and when in one seeded attack. `AttackRun` chooses the records.
struct AttackScript {
    /// How the plan gets its exclusions.
    enum Style: CaseIterable {
        /// Each attacker from the first forgery on, perhaps only to the last.
        case actors
        /// As `actors`, but everybody's writes during a fast attack.
        case periods
        case transactions
        /// The operator gives none.
        case timeline
    }

    /// The recovery from another attack, by `oscar`.
    enum Earlier: CaseIterable {
        case none, revertBefore, revertDuring, restoreBefore
    }

    enum Action: Hashable {
        case update, replace, delete, transaction, expunge
        case create(count: Int)
        case merge, unmerge
        /// An update of a Patient, or a new allergy. The services send it to the survivor of a merge.
        case patientWrite
        case massDeletion(ofAllergies: Bool, count: Int)
        case massOverwrite(count: Int)
        /// Changes a Patient's date of birth. The service `registry` has a bad release, which writes wrong ones.
        case birthDate
        case patientNote
        case setting, user, load
        case segment, point, earlierRecovery
    }

    struct Step {
        /// From the start of the script.
        var milliseconds: Int
        var actor: String
        var action: Action
        var isForged: Bool = false
    }

    struct Attacker {
        var name: String
        var isSlow: Bool
        /// It destroys enough records for the timeline to show it.
        var isMassive: Bool
    }

    /// Seeds from this one on have a bad release beside their attackers.
    static let firstReleaseSeed: UInt64 = 2_001

    private static let hour: Int = 3_600_000
    private static let honest: [Action] = [
        .update, .update, .update, .replace, .delete, .transaction, .transaction,
        .create(count: 1), .patientWrite, .patientWrite, .patientWrite, .patientWrite, .merge,
        .unmerge,
    ]
    private static let forged: [Action] = [
        .update, .update, .replace, .delete, .transaction, .transaction, .create(count: 2), .merge,
        .merge, .merge, .unmerge, .patientWrite, .expunge,
    ]

    let seed: UInt64
    let method: RecoveryPlan.Method
    let isPartitioned: Bool
    let style: Style
    let earlier: Earlier
    private(set) var attackers: [Attacker] = []
    private(set) var steps: [Step] = []
    private var random: SeededGenerator

    /// Any 16 consecutive seeds have each method with each kind of base and each style.
    init(seed: UInt64) {
        (self.seed, random) = (seed, SeededGenerator(seed: seed))
        (method, isPartitioned) = (seed % 2 == 0 ? .revert : .restore, seed / 2 % 2 == 1)
        let hasRelease: Bool = seed >= Self.firstReleaseSeed
        // A plan that is given any exclusion takes none from the timeline.
        style = Style.allCases[Int(seed / 4 % (hasRelease ? 3 : 4))]
        earlier = hasRelease ? .none : random.pick([.none, .none] + Earlier.allCases)
        for _ in 0..<3 {
            addHonest(random.pick(Self.honest + [.merge]), at: random.below(Self.hour))
        }
        addEarlierAttack()
        for name in ["mallory", "eve", "trudy"].prefix(1 + random.below(3)) { addAttacker(name) }
        let forgeries: [Int] = steps.filter { $0.isForged && $0.actor != "oscar" }.map(
            \.milliseconds)
        // Half of the honest work follows a forgery closely.
        func time() -> Int {
            random.pick(forgeries) + random.below(random.below(2) == 0 ? 100 : Self.hour)
        }
        for _ in 0..<12 { addHonest(random.pick(Self.honest), at: time()) }
        for action in [Action.expunge, .setting, .user, .load] where random.below(5) == 0 {
            addHonest(action, at: time())
        }
        for action in [Action.segment, .segment, .point] where random.below(3) == 0 {
            addHonest(action, at: time())
        }
        for attacker in attackers {
            for _ in 0..<2 { add(random.pick(Self.honest), by: attacker.name, at: time()) }
        }
        if earlier == .revertDuring {
            addHonest(.earlierRecovery, at: max(time(), 4 * Self.hour))
        }
        if hasRelease { addRelease() }
        steps.sort { $0.milliseconds < $1.milliseconds }
    }

    private mutating func add(
        _ action: Action, by actor: String, at time: Int, forged: Bool = false
    ) {
        steps.append(Step(milliseconds: time, actor: actor, action: action, isForged: forged))
    }

    private mutating func addHonest(_ action: Action, at time: Int) {
        add(action, by: random.pick(["ann", "bob"]), at: time)
    }

    private mutating func addEarlierAttack() {
        guard earlier != .none else { return }
        let start: Int = (earlier == .revertDuring ? 3 : 1) * Self.hour
        // The revert of these looks like a mass deletion.
        add(.create(count: 12), by: "oscar", at: start, forged: true)
        for _ in 0..<3 {
            add(
                random.pick(Self.forged), by: "oscar", at: start + random.below(Self.hour),
                forged: true)
            addHonest(random.pick(Self.honest), at: start + random.below(Self.hour))
        }
        if earlier != .revertDuring { addHonest(.earlierRecovery, at: start + Self.hour) }
    }

    /// Its first writes are archived before an attacker can erase them.
    private mutating func addRelease() {
        for index in 0..<3 { add(.birthDate, by: "registry", at: 2 * Self.hour + index) }
        addHonest(.segment, at: 2 * Self.hour + 3)
        for _ in 0..<6 {
            let actions: [(Action, String)] = [
                (.birthDate, "registry"), (.patientNote, random.pick(["registry", "ann"])),
                (random.pick([.birthDate, .patientNote]), "bob"),
            ]
            for (action, actor) in actions {
                add(action, by: actor, at: 2 * Self.hour + 4 + random.below(3 * Self.hour))
            }
        }
    }

    private mutating func addAttacker(_ name: String) {
        let attacker = Attacker(
            name: name, isSlow: random.below(2) == 0,
            isMassive: style == .timeline || random.below(6) == 0)
        var actions: [Action] = (0..<2 + random.below(3)).map { _ in random.pick(Self.forged) }
        actions += [Action.setting, .user, .load].filter { _ in random.below(8) == 0 }
        if attacker.isMassive {
            // The timeline does not add up slow overwrites, and there are allergies enough for one attacker.
            let kinds: [Action] =
                [.massDeletion(ofAllergies: attackers.isEmpty && random.below(2) == 0, count: 4)]
                + (attacker.isSlow ? [] : [.massOverwrite(count: 4)])
            actions += Array(repeating: random.pick(kinds), count: 4)
        }
        var time: Int = 3 * Self.hour + random.below(Self.hour)
        for action in [.update] + actions.shuffled(using: &random) {
            add(action, by: name, at: time, forged: true)
            time += 1 + random.below(attacker.isSlow ? Self.hour / 2 : 100)
        }
        attackers.append(attacker)
    }
}

extension SeededGenerator {
    /// - Parameter items: at least one.
    mutating func pick<Item>(_ items: [Item]) -> Item { items[below(items.count)] }
}
