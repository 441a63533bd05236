/** The data that the shell loads once for all pages. */

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { ClusterStatus } from "~/api/types";
import type { Query } from "./query";

/** Return whether the user has a right, such as `control rollout`, in a stack or in any scope. */
export type May = (right: string, stack?: string) => boolean;

export const RightsContext = createContext<May>(() => false);
export const StatusContext = createContext<Query<ClusterStatus>>({});

export const useMay = () => useContext(RightsContext);
export const useClusterStatus = () => useContext(StatusContext);
