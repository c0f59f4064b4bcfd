import ServiceLifecycle

extension SpineClient: Service {
    /// Runs until its service group shuts down, then ends what the client has at the servers, and closes it:
    /// sessions first, so that nothing more is written through them, then leases, with their keys, and the
    /// connections at last. Each step takes up to `Settings.timeout`, and the first as long again for writes that
    /// are under way.
    ///
    /// A group stops its services in the reverse order of their places: name the client before those that use
    /// it. When the task is cancelled only the connections are closed, and sessions and leases end when their
    /// time is over.
    public func run() async {
        do {
            try await gracefulShutdown()
            await endBelongings()
        } catch {
            // Cancelled: nobody would wait for the servers' answers.
        }
        await close()
    }

    private func endBelongings() async {
        let belongings = belongings.all
        await withTaskGroup(of: Void.self) { tasks in
            for belonging in belongings {
                switch belonging {
                case .session(let session): tasks.addTask { await session.close() }
                case .abandonedSession(let id): tasks.addTask { await self.closeSession(id) }
                case .lease, .abandonedLease: break
                }
            }
        }
        // One that cannot be revoked is kept no longer, and ends by itself.
        await withTaskGroup(of: Void.self) { tasks in
            for belonging in belongings {
                switch belonging {
                case .lease(let lease): tasks.addTask { _ = try? await lease.revoke() }
                case .abandonedLease(let id):
                    tasks.addTask { _ = try? await self.revokeLease(id) }
                case .session, .abandonedSession: break
                }
            }
        }
    }
}
