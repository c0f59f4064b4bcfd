extension Examination {
    mutating func checkTerminology() {
        for member in facts.members
        where member.metrics.value?.value("spine_terminology_problems") ?? 0 > 0 {
            let isServing: Bool = member.metrics.value?.value("spine_terminology_release") == 1
            report(
                isServing ? .warning : .critical, member.name,
                "\(member.name) cannot read \(isServing ? "all stored terminology releases" : "the terminology release in use")",
                action:
                    "Without that release, searches by meaning fail, and EPS refuses orders and releases. `spinectl terminology list` and the member's log give the cause.",
                .terminology)
        }
    }
}
